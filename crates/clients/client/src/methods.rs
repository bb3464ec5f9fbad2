//! One method of [`Client`] or [`Node`] for each unary call. `build.rs` generates them from the
//! `.proto` files and the table of operations.

use std::sync::LazyLock;

use strongroom_wire::{AnyCall, downcast};

use crate::{Client, Error, Node, proto, repeats::CallProperties};

include!(concat!(env!("OUT_DIR"), "/methods.rs"));
