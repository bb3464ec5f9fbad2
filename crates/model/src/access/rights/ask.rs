//! A request, as policies see it.

use strongroom_audit::Operation;
use strongroom_crypto::Context;
use strongroom_policy::{self as policy, Action, Value};

use crate::keys::algorithms::Algorithm;

/// What a caller asks for, with the data that conditions of policies can compare.
#[derive(Clone, Copy)]
pub(crate) struct Ask<'a> {
    /// The operation.
    pub(crate) operation: Operation,
    /// One of its actions; `None`: all of them.
    pub(crate) action: Option<Action>,
    /// The algorithm.
    pub(crate) algorithm: Option<Algorithm>,
    /// The encryption context.
    pub(crate) context: Option<&'a Context>,
    /// The alias by which the request names its key.
    pub(crate) alias: Option<&'a str>,
    /// Values of condition keys that only this operation has.
    pub(crate) details: &'a [Detail<'a>],
    /// For `CreateGrant`: the grant that is to be created.
    pub(crate) grant: Option<&'a policy::Grant>,
}

impl From<Operation> for Ask<'_> {
    fn from(operation: Operation) -> Self {
        let (action, algorithm, context, alias, grant) = (None, None, None, None, None);
        Self { operation, action, algorithm, context, alias, details: &[], grant }
    }
}

/// A value of a condition key. A key with several values has several of these.
#[derive(Clone)]
pub(crate) struct Detail<'a> {
    /// The condition key.
    pub(crate) key: policy::Key,
    /// The end of its name, such as the key of a tag; empty for most.
    pub(crate) name: &'a str,
    /// The value.
    pub(crate) value: Value<'a>,
}

impl<'a> Detail<'a> {
    /// The value of a condition key without a name.
    pub(crate) fn of(key: policy::Key, value: impl Into<Value<'a>>) -> Self {
        Self { key, name: "", value: value.into() }
    }

    /// The number of a condition key.
    pub(crate) fn number(key: policy::Key, value: u32) -> Self {
        Self { key, name: "", value: Value::Number(value.into()) }
    }
}
