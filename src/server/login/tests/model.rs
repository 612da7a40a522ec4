//! Gives random steps to a reference model and to the real code, and compares what connected clients may do.
//!
//! `reference.rs` follows the manual, and knows who each client really is. With a ticket, the answers must be equal. Without one, the code
//! must never allow more, and must allow the same while it has forgotten nothing and the client has no namesake.
//!
//! The clients log in at three nodes (`members.rs`), whose links are cut, and which pause, crash and are removed. After two quiet
//! rounds, all running nodes must give one answer.
//!
//! `guesses.rs` adds outdated devices and attackers, and compares who gets in. `sites.rs` compares a site with its centre.
//!
//! `PORTCULLIS_MODEL_RUNS` and `PORTCULLIS_MODEL_SEED` choose more runs, or others.

mod commands;
mod comparison;
mod guesses;
mod members;
mod reference;
mod site_copy;
mod sites;
mod steps;
mod topics;

use self::comparison::{Comparison, Counts};
use self::steps::Dice;

const STEPS_IN_RUN: usize = 250;

fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[tokio::test]
async fn connected_clients_have_the_rights_that_the_manual_gives_them() {
    let first = number_from("PORTCULLIS_MODEL_SEED", 0);
    let mut counts = Counts::default();
    for seed in first..first + number_from("PORTCULLIS_MODEL_RUNS", 8) {
        let mut dice = Dice::new(seed);
        // In each fourth run, the table of remembered logins is full after a few.
        let mut comparison = Comparison::new(seed % 4 == 3, &mut counts);
        let mut steps = dice.first_steps();
        steps.extend((0..STEPS_IN_RUN).map(|_| dice.step()));
        for (number, step) in steps.iter().enumerate() {
            if let Err(difference) = comparison.take(step).await {
                steps[..=number].iter().for_each(|step| println!("{step:?}"));
                panic!("seed {seed}, after the steps above: {difference}");
            }
        }
    }
    println!("{counts:?}");
    assert!(
        counts.has_each_kind(),
        "the steps no longer reach each kind of answer: {counts:?}"
    );
}
