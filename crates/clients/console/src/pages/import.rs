//! The page for importing key material, which is encrypted before it leaves the browser or its
//! owner's machine.

mod openssl;

use askama::Template;
use axum::extract::Path;
use data_encoding::BASE64;
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use strongroom_base::limits;
use strongroom_files::{digits, pem};
use strongroom_wire::v1::{
    ExpirationModel, GetParametersForImportRequest, GetParametersForImportResponse,
    ImportKeyMaterialRequest, ImportType, KeyMetadata, KeySpec, KeyState, WrappingAlgorithm,
};

use crate::{
    form::Form,
    pages::{
        PageFrame, html,
        key::{describe, redirect_to_tab},
    },
    problem::PageResult,
    text,
    visitor::{PostedForm, Visitor},
};

const DAY_MS: u64 = 86_400_000;

/// The console page for importing key material into a key.
#[derive(Template)]
#[template(path = "import.html")]
struct ImportPage {
    /// The layout around the import of key material: navigation, identity, notice and CSRF token.
    frame: PageFrame,
    /// The key into which the material is imported.
    key: KeyMetadata,
    /// The wrapping key and import token, once they have been requested.
    wrapping: Option<ImportWrappingKey>,
    /// Whether the material is for the next rotation, as opposed to one that the key needs or has.
    is_new: bool,
}

/// The public key with which key material is wrapped for import, and its import token, as the
/// console's form carries them.
struct ImportWrappingKey {
    /// The import token in base64, which must be sent with the wrapped key material.
    token: String,
    /// The wrapping key in DER, encoded as base64.
    public_key: String,
    /// The wrapping key as PEM.
    pem: String,
    /// When the wrapping key and the import token expire, in Unix milliseconds.
    valid_to_ms: u64,
}

impl ImportWrappingKey {
    fn new(response: &GetParametersForImportResponse) -> Self {
        Self {
            token: BASE64.encode(&response.import_token),
            public_key: BASE64.encode(&response.public_key),
            pem: pem::public_key_to_pem(&response.public_key),
            valid_to_ms: response.parameters_valid_to_ms,
        }
    }

    /// Reads the wrapping key back from a form that already carries it.
    fn read(form: &Form) -> Option<Self> {
        let der = BASE64.decode(form.text("public_key").as_bytes()).ok()?;
        let token = form.text("import_token");
        (!token.is_empty()).then(|| Self {
            token: token.to_owned(),
            public_key: form.text("public_key").to_owned(),
            pem: pem::public_key_to_pem(&der),
            valid_to_ms: form.text("valid_to_ms").parse().unwrap_or_default(),
        })
    }
}

impl ImportPage {
    const WRAP_COMMANDS: &str = openssl::WRAP_COMMANDS;

    fn create_command(&self) -> String {
        openssl::create_command(text::key_spec(self.key.key_spec))
    }

    /// Returns `true` if only material that the key has had before is accepted.
    fn is_reimport(&self) -> bool {
        !self.is_new && !self.key.current_key_material_id.is_empty()
    }

    /// Returns when the key's material expires, or 0. Importing it again must not lift that unnoticed.
    fn present_expiry_ms(&self) -> u64 {
        if self.is_reimport() { self.key.valid_to_ms } else { 0 }
    }

    fn present_expiry(&self) -> String {
        last_day(self.present_expiry_ms())
    }

    /// Returns the last day whose end the cluster accepts as an expiry.
    fn latest_expiry() -> String {
        text::date(text::now_ms() + u64::from(limits::IMPORTED_DAYS_MAX - 1) * DAY_MS)
    }
}

/// Returns `true` if a form or an address is about material for the key's next rotation.
fn is_new(form: &Form) -> bool {
    form.text("material") == "new"
}

/// Renders the page for importing key material, with the wrapping key if it has been requested.
async fn show(
    visitor: &Visitor,
    id: &str,
    wrapping: Option<ImportWrappingKey>,
    is_new: bool,
) -> PageResult {
    let key = describe(visitor, id).await?;
    let frame = PageFrame::for_key(visitor, &key.key_id).await;
    Ok(html(&ImportPage { frame, key, wrapping, is_new })?)
}

/// Shows the first step of the import.
pub(crate) async fn page(visitor: Visitor, Path(id): Path<String>) -> PageResult {
    show(&visitor, &id, None, is_new(&visitor.query)).await
}

/// Handles the import forms: requests a wrapping key, or imports material.
pub(crate) async fn import(
    Path(id): Path<String>,
    PostedForm { visitor, form }: PostedForm,
) -> PageResult {
    if form.text("action") != "parameters" {
        return take(&visitor, &id, &form).await;
    }
    let request = GetParametersForImportRequest {
        key_id: id.clone(),
        wrapping_algorithm: WrappingAlgorithm::RsaAesKeyWrapSha256.into(),
        wrapping_key_spec: KeySpec::Rsa3072.into(),
    };
    let parameters = visitor.report(visitor.api.send(request).await, "Here is a wrapping key.");
    show(&visitor, &id, parameters.as_ref().map(ImportWrappingKey::new), is_new(&form)).await
}

/// Imports the wrapped key material in `form`.
async fn take(visitor: &Visitor, id: &str, form: &Form) -> PageResult {
    match request(id.to_owned(), form) {
        Ok(request) => {
            let result = visitor.api.send(request).await;
            let next_step = match describe(visitor, id).await.map(|key| key.key_state()) {
                _ if is_new(form) => ". It encrypts with it after you rotate the key",
                Ok(KeyState::Enabled) => ", and can be used",
                Ok(KeyState::Disabled) => ", but is disabled",
                Ok(KeyState::PendingImport) => ", but still lacks that of another version",
                _ => "",
            };
            if visitor.report(result, &format!("The key has the material{next_step}.")).is_some() {
                return Ok(redirect_to_tab(id, "versions"));
            }
        }
        Err(problem) => visitor.show_failure(problem),
    }
    show(visitor, id, ImportWrappingKey::read(form), is_new(form)).await
}

/// Builds the `ImportKeyMaterial` request from the console's form, or returns a message about an
/// invalid field.
fn request(key_id: String, form: &Form) -> Result<ImportKeyMaterialRequest, &'static str> {
    let present_ms: u64 = form.text("present_expiry_ms").parse().unwrap_or_default();
    let valid_to_ms = match form.trimmed("expires") {
        "" => 0,
        // An untouched field keeps the exact time, which need not be the end of its day.
        date if date == last_day(present_ms) => present_ms,
        date => end_of_day_ms(date).ok_or("The date must have the form 2027-01-31.")?,
    };
    let model = match valid_to_ms {
        0 => ExpirationModel::KeyMaterialDoesNotExpire,
        _ => ExpirationModel::KeyMaterialExpires,
    };
    let import_type =
        if is_new(form) { ImportType::NewKeyMaterial } else { ImportType::Unspecified };
    let wrapped = digits::base64(form.text("wrapped"));
    let wrapped = wrapped.map(|bytes| bytes.to_vec()).filter(|bytes| !bytes.is_empty());
    Ok(ImportKeyMaterialRequest {
        key_id,
        import_token: BASE64.decode(form.text("import_token").as_bytes()).unwrap_or_default(),
        encrypted_key_material: wrapped
            .ok_or("Choose a file with the material, or paste the encrypted material in base64.")?,
        valid_to_ms,
        expiration_model: model.into(),
        import_type: import_type.into(),
        ..Default::default()
    })
}

/// Returns the last day on which material with this expiry works, or an empty text for 0.
fn last_day(valid_to_ms: u64) -> String {
    valid_to_ms.checked_sub(1).map(text::date).unwrap_or_default()
}

/// Returns the end of the day `date` in UTC, in Unix milliseconds.
fn end_of_day_ms(date: &str) -> Option<u64> {
    let next = date.parse::<Date>().ok()?.tomorrow().ok()?;
    let end: Timestamp = TimeZone::UTC.to_timestamp(next.at(0, 0, 0, 0)).ok()?;
    u64::try_from(end.as_millisecond()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn material_expires_with_the_end_of_the_day_or_never() {
        let request = |text: &str| request("k".to_owned(), &Form::parse(text.as_bytes()));
        let never = request("wrapped=AAEC&import_token=AA%3D%3D").unwrap();
        assert_eq!((never.valid_to_ms, &never.encrypted_key_material[..]), (0, &[0, 1, 2][..]));
        let dated = request("wrapped=AAEC&expires=2027-01-31").unwrap();
        assert_eq!(dated.valid_to_ms, 1_801_440_000_000);
        let kept = request("wrapped=AAEC&expires=2027-01-31&present_expiry_ms=1801400000000");
        assert_eq!(kept.unwrap().valid_to_ms, 1_801_400_000_000);
        assert!(request("wrapped=AAEC&expires=tomorrow").is_err());
        assert!(request("wrapped=&expires=").is_err());
    }
}
