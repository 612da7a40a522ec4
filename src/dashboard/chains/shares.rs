//! The share of a chain's logins that ends at each step. Every login counts once, so the shares add up to 100 %.

use portcullis_model::auth::LoginCounts;

/// Allowed, denied and errors, in tenths of a percent.
pub(crate) type Share = [u64; 3];
pub(crate) const WHOLE: u64 = 1000;

/// The logins that a step was asked about.
pub(crate) struct StepCounts {
    pub(crate) counts: LoginCounts,
    /// Whether its errors end the login.
    pub(crate) denies_on_failure: bool,
}

impl StepCounts {
    fn errors(&self) -> u64 {
        let [.., errors] = self.counts;
        errors
    }
}

/// One share for each step, and a last one for the logins that no step decides. `is_open`: the chain allows those.
pub(crate) fn shares(steps: &[StepCounts], chain: LoginCounts, is_open: bool) -> Vec<Share> {
    let [all_allowed, _, not_found, all_errors] = chain;
    let ending = steps
        .iter()
        .filter(|step| step.denies_on_failure)
        .map(StepCounts::errors);
    let mut errors_left = all_errors.saturating_sub(ending.sum());
    let mut allowed_left = all_allowed;

    let mut rows = Vec::new();
    for step in steps {
        let [allowed, denied, _, mut errors] = step.counts;
        if !step.denies_on_failure {
            // A login that a later step has decided counts there.
            errors = errors.min(errors_left);
            errors_left -= errors;
        }
        allowed_left = allowed_left.saturating_sub(allowed);
        rows.push([allowed, denied, errors]);
    }
    rows.push([if is_open { allowed_left } else { 0 }, not_found, errors_left]);
    round(rows.as_flattened_mut());
    rows
}

/// Turns counts into parts of [`WHOLE`]. No count is rounded to zero, and the largest takes what rounding leaves.
pub(super) fn round(counts: &mut [u64]) {
    let total: u64 = counts.iter().sum();
    if total == 0 {
        return;
    }
    for count in counts.iter_mut().filter(|count| **count > 0) {
        *count = ((*count * WHOLE + total / 2) / total).max(1);
    }
    let sum: u64 = counts.iter().sum();
    if let Some(largest) = counts.iter_mut().max() {
        *largest = (*largest + WHOLE).saturating_sub(sum);
    }
}

#[cfg(test)]
mod tests {
    use super::{StepCounts, shares};

    #[test]
    fn each_login_counts_once_and_the_shares_add_up() {
        let step = |counts, denies_on_failure| StepCounts {
            counts,
            denies_on_failure,
        };
        for (steps, chain, expected) in [
            // The last step is down and skipped.
            (
                [step([80, 0, 20, 0], false), step([0, 0, 0, 20], false)],
                [80, 0, 0, 20],
                [[800, 0, 0], [0, 0, 200], [0; 3]],
            ),
            // The next step decides most of its logins.
            (
                [step([0, 0, 0, 100], false), step([60, 10, 30, 0], false)],
                [60, 10, 0, 30],
                [[0, 0, 300], [600, 100, 0], [0; 3]],
            ),
            (
                [step([0, 0, 0, 50], false), step([0, 0, 0, 50], true)],
                [0, 0, 0, 50],
                [[0; 3], [0, 0, 1000], [0; 3]],
            ),
            (
                [step([1, 0, 2, 0], false), step([1, 0, 1, 0], false)],
                [2, 0, 1, 0],
                [[333, 0, 0], [333, 0, 0], [0, 334, 0]],
            ),
            (
                [step([99_999, 1, 0, 0], false), step([0; 4], false)],
                [99_999, 1, 0, 0],
                [[999, 1, 0], [0; 3], [0; 3]],
            ),
            ([step([0; 4], false), step([0; 4], false)], [0; 4], [[0; 3]; 3]),
        ] {
            assert_eq!(shares(&steps, chain, false), expected, "{chain:?}");
        }
        assert_eq!(
            shares(&[step([1, 0, 0, 0], false)], [4, 0, 0, 0], true),
            [[250, 0, 0], [750, 0, 0]]
        );
    }
}
