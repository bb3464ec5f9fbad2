//! Limits how much of a resource, such as calls, streams or bytes, is held at a time.

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

/// A limit on how many calls, streams or bytes are held at a time. Taking from it never waits.
#[derive(Debug)]
pub struct ResourceBudget {
    /// The number of calls, streams or bytes that permits hold at present.
    held: AtomicUsize,
    /// The most calls, streams or bytes that may be held at a time.
    max: usize,
    /// How often the limit was hit.
    hits: AtomicU64,
}

/// An amount taken from a budget, which is returned on drop.
#[derive(Debug)]
pub struct BudgetPermit {
    /// The limit on calls, streams or bytes to which the amount is returned on drop.
    budget: Arc<ResourceBudget>,
    /// The number of calls, streams or bytes that this permit holds.
    amount: usize,
}

impl ResourceBudget {
    /// Creates a budget of `max`, of which nothing is held yet.
    #[must_use]
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { held: AtomicUsize::new(0), max, hits: AtomicU64::new(0) })
    }

    /// Returns the amount that is currently held.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    /// Returns the amount that is currently available.
    #[must_use]
    pub fn free(&self) -> usize {
        self.max.saturating_sub(self.held())
    }

    /// Returns how often the limit was hit.
    #[must_use]
    pub fn hits(&self) -> u64 {
        self.hits.load(Relaxed)
    }

    /// Counts a hit of this limit, for example when a narrower limit refused a request.
    pub fn record_hit(&self) {
        self.hits.fetch_add(1, Relaxed);
    }

    /// Returns a permit for nothing yet, which can be grown.
    #[must_use]
    pub fn empty_permit(self: &Arc<Self>) -> BudgetPermit {
        BudgetPermit { budget: Arc::clone(self), amount: 0 }
    }

    /// Takes `amount`, or returns `None` if that would exceed the limit.
    #[must_use]
    pub fn take(self: &Arc<Self>, amount: usize) -> Option<BudgetPermit> {
        let mut portion = self.empty_permit();
        portion.grow(amount).then_some(portion)
    }

    /// Takes one unit in place of another holder, which `make_room` tells to close. Returns `None`
    /// if `make_room` finds none. The evicted holder may take a while to close, so up to twice the
    /// limit can be held.
    #[must_use]
    pub fn take_by_evicting(
        self: &Arc<Self>,
        make_room: impl FnOnce() -> bool,
    ) -> Option<BudgetPermit> {
        let mut portion = self.empty_permit();
        (portion.grow_within(self.max.saturating_mul(2), 1) && make_room()).then_some(portion)
    }
}

impl BudgetPermit {
    /// Returns the amount that this permit holds.
    pub(crate) fn amount(&self) -> usize {
        self.amount
    }

    /// Takes `more` from the budget. Returns false, and takes nothing, if that would exceed the
    /// limit.
    #[must_use]
    pub fn grow(&mut self, more: usize) -> bool {
        self.grow_within(self.budget.max, more)
    }

    /// Takes `more` from the budget unless the total held would exceed `max`, in which case it
    /// counts a hit.
    fn grow_within(&mut self, max: usize, more: usize) -> bool {
        let taken = self
            .budget
            .held
            .try_update(Relaxed, Relaxed, |held| held.checked_add(more).filter(|sum| *sum <= max));
        if taken.is_ok() {
            self.amount += more;
        } else {
            self.budget.record_hit();
        }
        taken.is_ok()
    }
}

impl Drop for BudgetPermit {
    fn drop(&mut self) {
        self.budget.held.fetch_sub(self.amount, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_refuses_what_is_over_it_and_takes_back_what_is_given() {
        let budget = ResourceBudget::new(10);
        let mut portion = budget.take(4).unwrap();
        assert!(budget.take(7).is_none());
        assert!(!portion.grow(7));
        assert!(portion.grow(6));
        assert_eq!((budget.held(), budget.free(), budget.hits()), (10, 0, 2));
        assert!(!portion.grow(usize::MAX));
        drop(portion);
        assert_eq!(budget.held(), 0);
        assert!(budget.take(10).is_some());
    }

    #[test]
    fn over_the_bound_as_many_are_held_as_within_it_each_for_one_that_goes() {
        let budget = ResourceBudget::new(2);
        let within = budget.take(2).unwrap();
        assert!(budget.take_by_evicting(|| false).is_none());
        let over = [(); 2].map(|()| budget.take_by_evicting(|| true).unwrap());
        assert!(budget.take_by_evicting(|| panic!("one is told to go in vain")).is_none());
        assert_eq!(budget.held(), 4);
        drop((within, over));
        assert_eq!(budget.held(), 0);
    }
}
