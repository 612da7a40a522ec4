//! Applying several changes at once, and recording that objects equal their files.

use super::rules::{group_key, set_groups};
use super::*;

fn configuration(commands: impl IntoIterator<Item = Command>) -> command::ApplyConfiguration {
    let step = |command| command::ConfigurationStep {
        if_revision: None,
        command,
    };
    command::ApplyConfiguration {
        steps: commands.into_iter().map(step).collect(),
        deletes_users: false,
        objects: Vec::new(),
    }
}

#[test]
fn all_steps_get_one_revision_or_none_is_applied() {
    let (_dir, store) = finalised_store();
    let mut command = configuration([create_authenticator("jwt"), set_groups(&["sensors"]).into()]);
    command.steps[1].if_revision = Some(7);
    assert_eq!(
        refusal_of(&store, command.clone()),
        Refusal::revision_mismatch("rule set", "sensors", 7, 0)
    );

    command.steps[1].if_revision = Some(0);
    let revision = accept(&store, command);
    assert_eq!(
        store.applied_at(&VersionedObject::Authenticator(authenticator_key("jwt"))),
        revision
    );
    assert_eq!(store.rule_set_applied_at(&group_key("sensors")), revision);
    assert_eq!(store.changes().next().unwrap().objects, ["jwt", "global", "sensors"]);
}

#[test]
fn a_configuration_deletes_users_only_if_it_says_so() {
    let (_dir, store) = finalised_store();
    accept(&store, create_user("ann"));
    let mut command = configuration([delete_authenticator(BUILT_IN)]);
    let refusal = refusal_of(&store, command.clone());
    assert!(matches!(refusal, Refusal::Invalid { field, .. } if field == "delete_users"));

    command.deletes_users = true;
    accept(&store, command);
    assert_eq!(store.user_count(), 0);
}

#[test]
fn a_match_keeps_the_newest_revision_with_its_operators() {
    let (_dir, store) = finalised_store();
    let object = command::DeclaredObject::Versioned(VersionedObject::Settings);
    let operators_after = |operator: &str, revision| {
        let objects = vec![command::MatchedObject {
            object: object.clone(),
            revision,
        }];
        let command = command::RecordMatches { objects }.into();
        let entry = command_entry(store.applied().index + 1, 1000, WriteOptions::by(operator), command);
        store.apply(&[entry]).unwrap();
        store.last_match(&object).unwrap().operators
    };
    assert_eq!(operators_after("ann", 5), ["ann"]);
    assert_eq!(operators_after("bob", 5), ["bob", "ann"]);
    assert_eq!(operators_after("eve", 4), ["bob", "ann"]);
    assert_eq!(operators_after("eve", 6), ["eve"]);
}
