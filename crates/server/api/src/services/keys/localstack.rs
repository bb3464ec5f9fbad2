//! LocalStack's tags that choose the id and the material of a new key. Only an emulator obeys them.
//!
//! A tag that can't be obeyed causes a warning, and the key gets a random id or material, because
//! most tests do not depend on either.

use strongroom_aws::CUSTOM_MATERIAL_TAG;
use strongroom_base::KeyId;
use strongroom_crypto::KeyMaterial;
use strongroom_model::CreateKey;
use strongroom_wire::v1;

const CUSTOM_ID_TAG: &str = "_custom_id_";

/// The values of LocalStack's tags in a `CreateKey` request.
pub(super) struct CustomKey {
    id: Option<String>,
    material: Option<String>,
    is_multi_region: bool,
    is_imported: bool,
}

impl CustomKey {
    /// Reads the tags, and removes that of the material from the request, as LocalStack does.
    pub(super) fn take_from(request: &mut v1::CreateKeyRequest) -> Option<Self> {
        let value = |name| request.tags.iter().find(|tag| tag.tag_key == name);
        let [id, material] =
            [CUSTOM_ID_TAG, CUSTOM_MATERIAL_TAG].map(|name| Some(value(name)?.tag_value.clone()));
        request.tags.retain(|tag| tag.tag_key != CUSTOM_MATERIAL_TAG);
        let (is_multi_region, is_imported) = (request.multi_region, request.origin == "EXTERNAL");
        (id.is_some() || material.is_some()).then_some(Self {
            id,
            material,
            is_multi_region,
            is_imported,
        })
    }

    /// Gives the new key the id and the material that it can have.
    pub(super) fn apply_to(&self, key: CreateKey) -> CreateKey {
        let id = self.id.as_deref().and_then(|text| {
            let warn = |why: &&str| tracing::warn!("{CUSTOM_ID_TAG} is ignored: {why}");
            self.parse_id(text.trim()).inspect_err(warn).ok()
        });
        let material = self.material.as_deref().and_then(|text| {
            let warn = |why: &String| tracing::warn!("{CUSTOM_MATERIAL_TAG} is ignored: {why}");
            self.parse_material(&key, text).inspect_err(warn).ok()
        });
        key.dangerous_with_fixed_key(id, material)
    }

    fn parse_id(&self, text: &str) -> Result<KeyId, &'static str> {
        let id = text.parse().map_err(|_| "a key's id must be a UUID")?;
        if text.starts_with("mrk-") != self.is_multi_region {
            return Err("the id of a multi-Region key, and no other, begins with mrk-");
        }
        Ok(id)
    }

    fn parse_material(&self, key: &CreateKey, text: &str) -> Result<KeyMaterial, String> {
        if self.is_imported {
            return Err("a key of the origin EXTERNAL gets its material by an import".to_owned());
        }
        let bytes = strongroom_files::digits::base64(text).ok_or("it is not base64")?;
        KeyMaterial::import(key.spec(), &bytes).map_err(|error| error.to_string())
    }
}
