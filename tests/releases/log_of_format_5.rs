//! A sample whose log lacks a command would prove nothing about it. So the logs must have all that format 5 has added.

use std::collections::BTreeSet;

use anyhow::Result;
use portcullis_cluster::raft;
use portcullis_store::command::{CopyStep, UpdateCopy};
use portcullis_store::journal::Journal;
use portcullis_store::sites::{CopiedRecord, EarlyRevocation, StagedChange};
use portcullis_store::{Command, Envelope, SeenBy, Store};

use crate::sample::unpack;
use crate::site::FORMER_SITE;

/// A command is the end of its entry. The id of the entry before it has at most this many bytes.
const MAX_FRAME: usize = 32;

fn commands_after_the_snapshot(sample: &str) -> Result<Vec<Envelope>> {
    let folder = tempfile::tempdir()?;
    let path = |name| folder.path().join(name);
    unpack(sample, folder.path())?;
    let snapshot = raft::Handle::newest_snapshot(&path("snapshots"));
    let (store, _) = Store::open(&path("rebuilt"), 1, snapshot.as_deref(), &Default::default())?;
    let journal = Journal::open(&path("journal"), 1, &Default::default())?;
    let mut envelopes = Vec::new();
    for (_, entry) in journal.read(store.applied().index..u64::MAX, usize::MAX)? {
        envelopes.extend((0..MAX_FRAME).find_map(|start| Envelope::decode(entry.get(start..)?).ok()));
    }
    Ok(envelopes)
}

fn additions_in_update(update: &UpdateCopy) -> Vec<(&'static str, bool)> {
    let records = || update.changes.iter().filter_map(StagedChange::record);
    let revocations = || update.revocations.iter();
    vec![
        ("SwitchButKeepFiles", update.step == CopyStep::SwitchButKeepFiles),
        ("clock_ahead_ms", update.state.clock_ahead_ms != 0),
        ("last_change", update.state.last_change.is_some()),
        (
            "early ban",
            revocations().any(|one| matches!(one, EarlyRevocation::Ban(_))),
        ),
        (
            "early user",
            revocations().any(|one| matches!(one, EarlyRevocation::User(_))),
        ),
        (
            "FilePiece",
            records().any(|one| matches!(one, CopiedRecord::FilePiece(_))),
        ),
        (
            "with_all_pins",
            records().any(|one| matches!(one, CopiedRecord::Chain(chain) if !chain.with_all_pins.is_empty())),
        ),
    ]
}

/// Names each addition, and says whether this envelope has it.
fn additions_in(envelope: &Envelope) -> Vec<(&'static str, bool)> {
    let command = &envelope.command;
    let colleague = envelope.options.seen_by.colleague();
    let mut additions = vec![
        ("has_doubtful_time", envelope.has_doubtful_time),
        ("NoAccount", envelope.options.seen_by == SeenBy::NoAccount),
        ("provider", colleague.is_some_and(|one| one.provider.is_some())),
        (
            "with_password",
            colleague.is_some_and(|one| !one.with_password.is_empty()),
        ),
        (
            "guessed_seen_by",
            matches!(command, Command::RotateOperator(rotation) if rotation.guessed_seen_by.colleague().is_some()),
        ),
        ("ChangeWithTwins", matches!(command, Command::ChangeWithTwins(_))),
        ("LiftSiteLimits", matches!(command, Command::LiftSiteLimits(_))),
        ("BeginSiteRun", matches!(command, Command::BeginSiteRun(_))),
        (
            "ForgetMachine",
            matches!(command, Command::ForgetMachine(forget) if forget.deleted_at.is_none()),
        ),
        (
            "deleted_at",
            matches!(command, Command::ForgetMachine(forget) if forget.deleted_at.is_some()),
        ),
    ];
    if let Command::UpdateCopy(update) = command {
        additions.extend(additions_in_update(update));
    }
    additions
}

#[test]
fn the_logs_have_each_command_and_field_that_format_5_has_added() -> Result<()> {
    let mut additions = Vec::new();
    for sample in ["format-5", "format-5-site", FORMER_SITE] {
        additions.extend(commands_after_the_snapshot(sample)?.iter().flat_map(additions_in));
    }
    let mut missing: BTreeSet<_> = additions.iter().map(|(name, _)| name).collect();
    assert_eq!(missing.len(), 17);
    for (name, _) in additions.iter().filter(|(_, is_present)| *is_present) {
        missing.remove(name);
    }
    assert!(missing.is_empty(), "{missing:?}");
    Ok(())
}
