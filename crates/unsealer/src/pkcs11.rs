//! An AES key in a token of PKCS #11. A blob is the IV (12 bytes), the ciphertext of AES-GCM, and its tag.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::PathBuf,
};

use anyhow::{Context as _, bail};
use cryptoki::{
    context::{CInitializeArgs, CInitializeFlags, Pkcs11},
    error::{Error, RvError},
    mechanism::{Mechanism, aead::GcmParams},
    object::{Attribute, ObjectClass, ObjectHandle},
    session::{Session, UserType},
    types::AuthPin,
};
use serde::Deserialize;
use strongroom_crypto::{IV_BYTES, SecretBytes, UnsealerKey};
use strongroom_files::{read, text};
use tokio::sync::Mutex;

use crate::{Wrapped, blocking};

const TAG_BITS: u64 = 128;

/// Where the key is.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pkcs11Config {
    /// The library of the token's maker.
    pub module: PathBuf,
    /// Label of the token.
    pub token: String,
    /// Label of the key.
    pub key: String,
    /// File with the user's PIN.
    pub pin_file: PathBuf,
}

/// One thread at a time uses them: some libraries crash otherwise.
struct Modules {
    loaded: BTreeMap<PathBuf, Pkcs11>,
    /// Tokens, with fingerprints of the PINs that they have refused. A few more tries would lock them.
    refused: BTreeSet<(String, u64)>,
}

static MODULES: Mutex<Modules> =
    Mutex::const_new(Modules { loaded: BTreeMap::new(), refused: BTreeSet::new() });

impl Pkcs11Config {
    pub(crate) async fn wrap(
        &self,
        cluster: &str,
        key: &UnsealerKey,
        mut iv: [u8; IV_BYTES],
    ) -> anyhow::Result<Wrapped> {
        let (cluster, key) = (cluster.to_owned(), key.duplicate());
        self.with_key(move |session, handle, description| {
            let mechanism =
                Mechanism::AesGcm(GcmParams::new(&mut iv, cluster.as_bytes(), TAG_BITS.into())?);
            let sealed = session
                .encrypt(&mechanism, handle, key.expose())
                .context("it can't encrypt with AES-GCM")?;
            // Some tokens have replaced the IV by their own.
            Ok(Wrapped { description, blob: [&iv[..], &sealed].concat() })
        })
        .await
    }

    pub(crate) async fn unwrap(&self, cluster: &str, blob: &[u8]) -> anyhow::Result<SecretBytes> {
        let (cluster, mut blob) = (cluster.to_owned(), blob.to_vec());
        self.with_key(move |session, handle, _| {
            let (iv, sealed) =
                blob.split_at_mut_checked(IV_BYTES).context("it is another kind of unsealer")?;
            let mechanism =
                Mechanism::AesGcm(GcmParams::new(iv, cluster.as_bytes(), TAG_BITS.into())?);
            let key = session
                .decrypt(&mechanism, handle, sealed)
                .context("its key is not the one that was added")?;
            Ok(SecretBytes::take_from(key))
        })
        .await
    }

    /// The library is initialised each time, so that it finds a token that was plugged in again.
    async fn with_key<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session, ObjectHandle, String) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let config = self.clone();
        blocking(&MODULES, move |Modules { loaded, refused }| {
            let unloadable = || format!("can't load {}", config.module.display());
            let module = match loaded.entry(config.module.clone()) {
                Entry::Occupied(module) => module.get().clone(),
                Entry::Vacant(place) => {
                    place.insert(Pkcs11::new(&config.module).with_context(unloadable)?).clone()
                }
            };
            module
                .initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
                .with_context(unloadable)?;
            let done = config
                .find(&module, refused)
                .and_then(|(session, key, description)| work(&session, key, description));
            // If this fails, the next use says so.
            drop(module.finalize());
            done
        })
        .await
    }

    fn find(
        &self,
        module: &Pkcs11,
        refused: &mut BTreeSet<(String, u64)>,
    ) -> anyhow::Result<(Session, ObjectHandle, String)> {
        let Self { token, key, pin_file, .. } = self;
        let slots = module.get_slots_with_token()?.into_iter();
        let slots = slots.filter_map(|slot| Some((slot, module.get_token_info(slot).ok()?)));
        let slots: Vec<_> = slots.filter(|(_, info)| info.label() == token).collect();
        let [(slot, info)] = &slots[..] else {
            bail!("{} tokens have the label {token}", slots.len())
        };
        let pin = read::text(pin_file, 1024)
            .with_context(|| format!("can't read {}", pin_file.display()))?;
        let pin = text::trim(&pin);
        let (tried, session) = (
            (token.clone(), UnsealerKey::of_file(pin.as_bytes()).fingerprint()),
            module.open_ro_session(*slot)?,
        );
        let login = (!refused.contains(&tried))
            .then(|| session.login(UserType::User, Some(&AuthPin::from(pin))));
        match login {
            None
            | Some(Err(Error::Pkcs11(
                RvError::PinIncorrect | RvError::PinLenRange | RvError::PinInvalid,
                _,
            ))) => {
                refused.insert(tried);
                bail!(
                    "the token refuses the PIN. It is not tried again until {} has another one",
                    pin_file.display()
                );
            }
            Some(login) => login.context("can't log in to the token")?,
        }
        let keys = session.find_objects(&[
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::Label(key.clone().into()),
        ])?;
        let [handle] = keys[..] else {
            bail!("{} secret keys of the token have the label {key}", keys.len())
        };
        Ok((
            session,
            handle,
            format!("the key {key} of the token {token}, serial number {}", info.serial_number()),
        ))
    }
}
