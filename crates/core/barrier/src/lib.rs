//! The keyring, the encryption of rows with it, and the seal state machine.
//!
//! Sans-I/O: the caller provides storage, network, time and entropy. The exception is splitting a
//! root key, in [`initialise`] and [`Rekey`], which generates its own randomness.
//!
//! ```text
//! initialise ──► shares (shown once), wrapped keyring and SealConfig (replicated)
//!
//! Sealed ──submit(share)──► UnsealStep::NeedShares … Combine(shares)
//!   ▲                                              │ unseal(shares, wrapped keyring)
//!   └──────────────── seal() ── Unsealed ◄─────────┘
//! ```
//!
//! [`Rekey`] is a new root key with its shares, under which an unsealed node rewraps its keyring.
//!
//! Each state is a type: operations that need the keyring exist on [`Unsealed`] only, and sealing
//! consumes it.

mod config;
mod init;
mod keyring;
mod rekey;
mod sealed;
mod unseal;
mod unsealed;

pub use strongroom_crypto::{
    DecryptionError, Entropy, KeyringAddress, KeyringError, Nonces, RootKey, RowAddress, Share,
    ShareScheme, ShareSchemeError, ShareTextError,
};

pub use config::{SealConfig, SealConfigError};
pub use init::{InitRequest, Initialised, initialise};
pub use keyring::{DropEpochError, Keyring, KeyringDecryptError, KeyringFull, Renewal};
pub use rekey::Rekey;
pub use sealed::SealedBarrier;
pub use unseal::{ShareRefusal, UnsealProgress, UnsealStep};
pub use unsealed::{UnsealError, Unsealed, unseal};
