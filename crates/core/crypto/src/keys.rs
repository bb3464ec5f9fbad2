//! One type for each kind of secret key, so that the compiler prevents mixing them up.
//!
//! All of them live in secret memory and are wiped on drop. None has `Clone`, `Debug`, `Serialize`
//! or `PartialEq`.

use strongroom_secmem::{Secret, SecretBytes};

use crate::Entropy;

macro_rules! secret_key {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub struct $name(Secret<{ $name::LEN }>);

        impl $name {
            /// Length in bytes.
            pub const LEN: usize = 32;

            /// Generates a random key.
            pub fn generate(entropy: &mut impl Entropy) -> Self {
                Self::init_with(|key| entropy.fill(key))
            }

            /// Lets `fill` write the key in place, so that no copy is left on
            /// the stack.
            pub fn init_with(fill: impl FnOnce(&mut [u8; $name::LEN])) -> Self {
                Self(Secret::init_with(fill))
            }

            /// Copies the key into a new secret allocation. Every call site must say why it needs a
            /// copy.
            #[must_use]
            pub fn duplicate(&self) -> Self {
                Self(self.0.duplicate())
            }

            /// Borrows the raw key. Every call site must say why it needs it.
            #[must_use]
            pub fn expose(&self) -> &[u8; $name::LEN] {
                self.0.expose()
            }
        }
    };
}

secret_key! {
    /// The key that wraps the keyring, and that the shares restore.
    ///
    /// In the clear, it exists in the memory of unsealed nodes only.
    RootKey
}
secret_key! {
    /// The key that an unsealer wraps, or that is derived from a key file.
    UnsealerKey
}
secret_key! {
    /// The key under which rows are encrypted. There is one for each barrier epoch.
    BarrierKey
}
secret_key! {
    /// The key under which the bodies of audit records are encrypted. It has its own epochs,
    /// separate from the barrier key's.
    AuditKey
}
secret_key! {
    /// The key that turns names and tokens into opaque row ids; never rotated.
    IndexKey
}
secret_key! {
    /// The key under which session records are encrypted. It changes with the barrier key.
    SessionKey
}
secret_key! {
    /// The key with which unsealed members authenticate their proposals and responses. See module
    /// `batch`.
    BatchKey
}
secret_key! {
    /// Key material of one key version of spec `SYMMETRIC_DEFAULT`: 256 bits,
    /// from which the keys of single messages are derived.
    MaterialKey
}
secret_key! {
    /// A 256-bit data key for envelope encryption, from which the keys of one message are derived.
    EnvelopeDataKey
}

impl From<&IndexKey> for SessionKey {
    /// Returns the session key of epoch 0, which is a copy of the index key.
    fn from(index_key: &IndexKey) -> Self {
        Self(index_key.0.duplicate())
    }
}

/// A data key that is generated for a caller. Only the caller stores it.
pub struct DataKey(SecretBytes);

impl DataKey {
    /// Generates a random key of `len` bytes. The calling operation must limit `len`.
    pub fn generate(len: usize, entropy: &mut impl Entropy) -> Self {
        Self(SecretBytes::init_with(len, |bytes| entropy.fill(bytes)))
    }

    /// Borrows the raw key. Every call site must say why it needs it.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        self.0.expose()
    }

    /// Converts the key to secret bytes, for code that treats all plaintexts alike.
    #[must_use]
    pub fn into_bytes(self) -> SecretBytes {
        self.0
    }
}
