//! The policy actions that each of the cluster's operations requires.

use strongroom_operations::{Operation, with_required_actions};

use super::Action;

macro_rules! define_required_actions {
    ($($operation:ident: [$($action:ident),*];)*) => {
        /// Returns the actions that the table of operations requires for an operation. Empty if
        /// policies play no part in it.
        #[must_use]
        pub const fn required_actions(operation: Operation) -> &'static [Action] {
            match operation {
                $(Operation::$operation => &[$(Action::$action),*],)*
            }
        }
    };
}

with_required_actions!(define_required_actions);
