//! The plan of `apply`: its changes, what it refuses, and its conflicts with the changes of others.

use portcullis_client::pb::v1::{ApplyRequest, ApplyResponse, DeclaredRules};
use portcullis_model::auth::{AclRule, AuthenticatorFeed as _};
use portcullis_store::Role;

use super::{TestNode, call, fields_at_fault, secret};
use crate::admin::{
    AdminError, AuthenticatorDraft, Call, Caller, ChainName, ChainRulesPatch, DeclaredChain, DeclaredState,
    NewPassword, UserDraft, WholeCluster, op, user_database,
};

/// An operator with an API key.
struct Editor<'a> {
    node: &'a TestNode,
    caller: Caller,
}

impl<'a> Editor<'a> {
    async fn new(node: &'a TestNode, name: &str) -> Self {
        let call = call();
        let created = node
            .admin
            .operators
            .create_operator(&call, name, Role::Editor, Default::default(), None);
        let key = created.await.unwrap().api_key.unwrap();
        let caller = node
            .admin
            .operators
            .authenticate(key.reveal(), [127, 0, 0, 1].into())
            .unwrap();
        Self { node, caller }
    }

    async fn send(&self, state: DeclaredState, request: &ApplyRequest) -> Result<ApplyResponse, AdminError> {
        let admin = &self.node.admin;
        let call = admin
            .context
            .call(op::ApplyConfiguration, self.caller.clone(), WholeCluster)?;
        admin.configuration.apply_configuration(&call, state, request).await
    }

    async fn apply(&self, state: DeclaredState) -> Result<ApplyResponse, AdminError> {
        self.send(state, &ApplyRequest::default()).await
    }

    async fn plan(&self, state: DeclaredState) -> ApplyResponse {
        let request = ApplyRequest {
            dry_run: true,
            ..ApplyRequest::default()
        };
        self.send(state, &request).await.unwrap()
    }

    /// Changes the rules of `global` without `apply`, and returns the revision.
    async fn set_rule(&self, rule: &str) -> u64 {
        let admin = &self.node.admin;
        let call = admin
            .context
            .call(op::UpdateRules, self.caller.clone(), ChainName("global".into()))
            .unwrap();
        admin
            .rules
            .update_chain_rules(&call, rules(rule))
            .await
            .unwrap()
            .revision
    }
}

fn rules(rule: &str) -> ChainRulesPatch {
    ChainRulesPatch {
        acl: Some(vec![rule.parse().unwrap()]),
        ..ChainRulesPatch::default()
    }
}

fn group(name: &str) -> DeclaredRules {
    let rule: AclRule = "allow all a".parse().unwrap();
    DeclaredRules {
        namespace: String::new(),
        group: name.into(),
        acl: vec![rule.into()],
    }
}

/// A state in which the chain `global` has these built-in databases.
fn with_databases(ids: &[&str]) -> DeclaredState {
    let database = |id: &&str| AuthenticatorDraft {
        id: (*id).into(),
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        ..AuthenticatorDraft::default()
    };
    let global = DeclaredChain {
        name: "global".into(),
        authenticators: ids.iter().map(database).collect(),
        ..DeclaredChain::default()
    };
    DeclaredState {
        chains: vec![global],
        ..DeclaredState::default()
    }
}

fn with_rule(rule: &str) -> DeclaredState {
    let mut state = with_databases(&[]);
    state.chains[0].rules = Some(rules(rule));
    state
}

fn changes(response: &ApplyResponse) -> Vec<String> {
    let changes = response.changes.iter();
    changes
        .map(|change| format!("{:?} {}", change.action(), change.object))
        .collect()
}

/// The operators whose changes the plan would overwrite.
fn conflicts(response: &ApplyResponse) -> Vec<&str> {
    let conflicts = response.changes.iter().filter_map(|change| change.conflict.as_ref());
    conflicts.map(|conflict| conflict.changed_by.as_str()).collect()
}

fn stored_ids(node: &TestNode) -> Vec<String> {
    let records = node.admin.context.store.authenticators();
    records.into_iter().map(|record| record.key.id).collect()
}

fn stored_rule(node: &TestNode) -> String {
    node.admin.context.store.chain_rules("global").acl[0].to_string()
}

#[track_caller]
fn assert_refused(result: Result<ApplyResponse, AdminError>, expected: &str) {
    let is_refused = matches!(&result, Err(AdminError::Precondition(why)) if why.contains(expected));
    assert!(is_refused, "{result:?}");
}

#[tokio::test]
async fn a_dry_run_lists_the_changes_and_a_second_apply_has_none() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    let state = || {
        let mut state = with_databases(&["one"]);
        state.chains[0].rules = Some(rules("allow all a"));
        state.chains[0].rule_sets.push(group("staff"));
        state
    };
    let expected = [
        "Create authenticator `one`",
        "Update rules of chain `global`",
        "Create rules of group `staff`",
    ];
    assert_eq!(changes(&ada.plan(state()).await), expected);
    assert!(stored_ids(&node).is_empty());

    assert_eq!(changes(&ada.apply(state()).await.unwrap()), expected);
    assert_eq!(stored_ids(&node), ["one"]);
    let again = ada.apply(state()).await.unwrap();
    assert!(again.changes.is_empty());
    assert_eq!(again.revision, 0);
}

#[tokio::test]
async fn all_mistakes_are_reported_with_their_paths_and_nothing_changes() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    let mut state = with_databases(&["one", "one"]);
    state.chains[0].rule_sets = vec![group("staff"), group("staff")];
    state.chains.push(DeclaredChain {
        name: "without-authenticator".into(),
        rules: Some(rules("allow all a")),
        ..DeclaredChain::default()
    });
    state.chains.extend(with_databases(&[]).chains);
    let expected = [
        "chains[0].authenticators[1].id",
        "chains[0].rule_sets[1].group",
        "chains[1].name",
        "chains[2].name",
    ];
    assert_eq!(fields_at_fault(ada.apply(state).await), expected);
    assert!(stored_ids(&node).is_empty());
}

#[tokio::test]
async fn an_authenticator_that_is_not_declared_keeps_its_place() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    ada.apply(with_databases(&["one", "two", "three"])).await.unwrap();
    ada.apply(with_databases(&["new", "three", "one"])).await.unwrap();
    assert_eq!(stored_ids(&node), ["new", "two", "three", "one"]);
}

#[tokio::test]
async fn pruning_deletes_users_only_on_request() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    ada.apply(with_databases(&["one"])).await.unwrap();
    let user = UserDraft {
        user_id: "bob".into(),
        password: NewPassword {
            password: Some(secret("pw")),
            ..NewPassword::default()
        },
        ..UserDraft::default()
    };
    let creation = Call::system(user_database("", "one"));
    node.admin.users.create_user(&creation, Box::new(user)).await.unwrap();
    assert!(ada.plan(DeclaredState::default()).await.changes.is_empty());

    let mut request = ApplyRequest {
        prune: true,
        ..ApplyRequest::default()
    };
    assert_refused(ada.send(DeclaredState::default(), &request).await, "has users");
    assert_eq!(stored_ids(&node), ["one"]);

    request.delete_users = true;
    let pruned = ada.send(DeclaredState::default(), &request).await.unwrap();
    assert_eq!(changes(&pruned), ["Delete authenticator `one`"]);
    assert_eq!(pruned.changes[0].users_deleted, 1);
    assert!(stored_ids(&node).is_empty());
}

#[tokio::test]
async fn a_plan_is_refused_if_the_cluster_has_changed_since_its_dry_run() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    let mut request = ApplyRequest {
        plan: ada.plan(with_rule("allow all a")).await.plan,
        ..ApplyRequest::default()
    };
    ada.set_rule("deny all a").await;
    assert_refused(ada.send(with_rule("allow all a"), &request).await, "since the dry run");

    request.plan = ada.plan(with_rule("allow all a")).await.plan;
    ada.send(with_rule("allow all a"), &request).await.unwrap();
    assert_eq!(stored_rule(&node), "allow all a");
}

#[tokio::test]
async fn a_change_after_the_first_apply_must_be_resolved_or_overwritten() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    let grace = Editor::new(&node, "grace").await;
    let state = || with_rule("allow all a");
    grace.set_rule("allow all a").await;
    assert!(conflicts(&ada.plan(with_rule("allow all b")).await).is_empty());

    // The first `apply` protects the rules, although it finds no difference.
    assert!(ada.apply(state()).await.unwrap().changes.is_empty());
    let hot_fix = grace.set_rule("deny all a").await;
    assert_eq!(conflicts(&ada.plan(state()).await), ["grace"]);
    assert_refused(ada.apply(state()).await, "meanwhile");
    assert_eq!(stored_rule(&node), "deny all a");

    let mut request = ApplyRequest {
        resolved: vec![hot_fix],
        ..ApplyRequest::default()
    };
    ada.send(state(), &request).await.unwrap();
    grace.set_rule("deny all b").await;
    assert_refused(ada.send(state(), &request).await, "meanwhile");
    request.overwrite = true;
    ada.send(state(), &request).await.unwrap();
    assert_eq!(stored_rule(&node), "allow all a");
}

#[tokio::test]
async fn a_dump_covers_earlier_changes_and_the_later_applies_of_the_same_operator() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    let grace = Editor::new(&node, "grace").await;
    ada.apply(with_rule("allow all a")).await.unwrap();
    grace.set_rule("deny all a").await;
    let dump = node.admin.configuration.dump(&call()).await.unwrap();
    let edited = |rule: &str| DeclaredState {
        revision: dump.revision,
        cluster_id: dump.cluster_id.clone(),
        ..with_rule(rule)
    };

    ada.apply(edited("allow all b")).await.unwrap();
    assert!(conflicts(&ada.plan(edited("allow all c")).await).is_empty());
    assert_eq!(conflicts(&grace.plan(edited("allow all c")).await), ["ada"]);
}

#[tokio::test]
async fn a_revision_that_is_not_from_this_cluster_covers_no_change() {
    let (node, _) = TestNode::start().await;
    let ada = Editor::new(&node, "ada").await;
    ada.apply(with_rule("allow all a")).await.unwrap();
    ada.set_rule("deny all a").await;
    let dump = node.admin.configuration.dump(&call()).await.unwrap();

    for (cluster_id, revision) in [("staging", dump.revision), (dump.cluster_id.as_str(), 5000), ("", 5000)] {
        let state = DeclaredState {
            revision,
            cluster_id: cluster_id.into(),
            ..with_rule("allow all a")
        };
        let planned = ada.plan(state).await;
        assert_eq!(conflicts(&planned), ["ada"], "{cluster_id} {revision}");
        assert!(planned.warnings[0].contains("is not from this cluster"));
    }
}
