//! The threshold of new shares, as the console and the command line choose it.

/// Returns the threshold for `shares` new shares: the given one, or else a majority of them.
///
/// # Errors
///
/// Says why the threshold is unsafe or impossible, or why there is no default.
pub fn choose_threshold(shares: u32, given: Option<u32>) -> Result<u32, String> {
    match (shares, given) {
        (2, None) => Err("two shares have no default threshold, because both are needed, and one \
                          lost share loses every key: use three shares, or give the threshold 2"
            .to_owned()),
        (_, None) => Ok(shares / 2 + 1),
        (_, Some(0)) => Err("the threshold must not be 0".to_owned()),
        (2.., Some(1)) => {
            Err("with a threshold of 1, one holder can unseal alone: use at least 2".to_owned())
        }
        (_, Some(threshold)) if threshold > shares => Err(format!(
            "the threshold ({threshold}) is higher than the number of shares ({shares})"
        )),
        (_, Some(threshold)) => Ok(threshold),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_threshold_is_a_majority_and_two_shares_have_none() {
        assert!(choose_threshold(2, None).is_err());
        for (shares, threshold) in [(1, 1), (3, 2), (4, 3), (5, 3), (7, 4), (255, 128)] {
            assert_eq!(choose_threshold(shares, None), Ok(threshold));
        }
    }

    #[test]
    fn a_threshold_that_can_not_be_met_or_lets_one_act_alone_is_refused() {
        for threshold in [0, 1, 6] {
            assert!(choose_threshold(5, Some(threshold)).is_err());
        }
        for (shares, threshold) in [(1, 1), (2, 2), (5, 2)] {
            assert_eq!(choose_threshold(shares, Some(threshold)), Ok(threshold));
        }
    }
}
