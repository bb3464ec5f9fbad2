//! The barrier is rotated by two callers at the same time, on random nodes, while keys are
//! created and used.

use std::{ops::RangeInclusive, sync::Arc};

use tokio::task::JoinSet;

use crate::stand::Stand;

/// How often the barrier is rotated. A keyring holds 256 epochs, and each round adds two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rotations {
    /// For runs of up to eight minutes.
    Seldom,
    /// For runs of half a minute that look for a race between two rotations.
    Often,
}

impl Rotations {
    /// Pause between two rounds, in milliseconds.
    fn pause_ms(self) -> RangeInclusive<u64> {
        match self {
            Self::Seldom => 2_000..=6_000,
            Self::Often => 300..=500,
        }
    }
}

/// How much later the second caller begins in runs that look for the race, in milliseconds. If both
/// rotations are decided at the same index, `apply` refuses one even without comparing read sets,
/// because a record's revision must rise.
const LATER_MS: RangeInclusive<u64> = 0..=15;

pub(super) fn start(stand: &Arc<Stand>, rotations: Rotations, callers: &mut JoinSet<()>) {
    callers.spawn(rotate(Arc::clone(stand), rotations));
}

async fn rotate(stand: Arc<Stand>, rotations: Rotations) {
    let (mut scribe, mut other) = (stand.book.scribe(), stand.book.scribe());
    while stand.goes_on() {
        let places = [&mut scribe, &mut other].map(|scribe| stand.any_place(scribe).clone());
        let (rotated, _) = tokio::join!(scribe.rotate_barrier(&places[0].administrator), async {
            if rotations == Rotations::Often {
                other.pause(LATER_MS).await;
            }
            other.rotate_barrier(&places[1].administrator).await
        });
        scribe.rest(rotated, rotations.pause_ms()).await;
    }
}
