//! Changes that were interrupted, wrong addresses, revoked authors and wrong clocks.

use portcullis_client::pb::peer::v1::membership_change::Change;
use portcullis_model::auth::{KeyRing as _, PasswordRecord};
use portcullis_store::{AccountChange, Envelope, NewAccount, OperatorRecord, WrappedKeys};

use super::*;
use crate::keys::key_ring::random_key;

async fn new_node(id: u64) -> TestNode {
    let listener = crate::net::listen("127.0.0.1:0").await.unwrap();
    Box::pin(TestNode::start(id, listener, BTreeMap::new())).await
}

async fn commit(cluster: &Cluster, command: Command) {
    let outcome = until_ok(async || cluster.write(&WriteOptions::system(), command.clone()).await).await;
    assert!(!matches!(outcome.reply, Reply::Refused(_)), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_completes_a_promotion_and_a_removal_that_are_half_done() {
    let mut nodes = formed(3).await;
    let four = new_node(4).await;
    let address = &nodes[0].cluster.inner.addresses.peer;
    let token = token_by(&nodes[0].cluster, root());
    until_ok(async || four.cluster.inner.ask_to_join(address, &token).await).await;
    until_ready(&four.cluster).await;
    nodes.push(four);

    // Until the leader is lost, the change counts as running.
    let mut locks = Vec::new();
    for node in &nodes {
        locks.push(node.cluster.inner.voter_change.lock().await);
    }
    let groups = |node: &TestNode| node.cluster.membership().voter_groups;
    until_ok(async || {
        if nodes.iter().all(|node| groups(node).len() == 1) {
            find_leader(&nodes).await.raft.begin_promotion(4).await;
        }
        let begun = wait_until("the promotion has not begun", || {
            nodes.iter().all(|node| groups(node).len() == 2)
        });
        tokio::time::timeout(PATIENCE / 6, begun).await
    })
    .await;
    let lost = find_leader(&nodes).await;
    lost.kill().await;
    drop(locks);
    let rest = nodes.iter().find(|node| !std::ptr::eq(*node, lost)).unwrap();
    wait_until("the promotion stays half done", || {
        groups(rest) == [[1, 2, 3, 4].into()]
    })
    .await;

    let id = lost.cluster.node_id();
    let incarnation = lost.cluster.inner.incarnation;
    commit(&rest.cluster, command::RetireNode { id, incarnation }.into()).await;
    wait_until("the removal stays half done", || {
        !rest.cluster.membership().members.contains_key(&id)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_change_of_the_members_waits_for_the_one_before() {
    let nodes = formed(1).await;
    let leader = &nodes[0].cluster.inner;
    let own = leader.own_member().message(1);
    for change in [Change::Add(own.clone()), Change::Update(own), Change::Promote(1)] {
        let lock = leader.voter_change.lock().await;
        let mut waiting = Box::pin(leader.change_membership(change, PATIENCE));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        drop(lock);
        assert_eq!(waiting.await, Ok(1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_admitted_at_a_wrong_address_announces_the_right_one() {
    let nodes = formed(1).await;
    let two = new_node(2).await;
    let cluster = &nodes[0].cluster;
    let new = &two.cluster.inner;
    let silent = crate::net::listen("127.0.0.1:0").await.unwrap();
    let wrong = raft::Member {
        peer_address: silent.local_addr().unwrap().to_string(),
        ..new.own_member()
    };
    cluster.add_node(wrong.message(2)).await.unwrap();
    new.set_cluster_id(&cluster.cluster_id().unwrap()).await.unwrap();
    new.introduced.store(Arc::new(cluster.membership().members));
    let maintenance = tokio::spawn(two.cluster.clone().maintain_membership());
    until_ready(&two.cluster).await;
    assert_eq!(cluster.membership().members[&2], new.own_member());
    maintenance.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_token_ends_with_the_credential_of_its_author() {
    let nodes = formed(1).await;
    let two = new_node(2).await;
    let cluster = &nodes[0].cluster;
    let key = async |id: &str| {
        let record = OperatorRecord::new(id, id, Role::Admin, [1; 32]);
        commit(cluster, command::CreateOperator(record.into()).into()).await;
        TokenAuthor::Key {
            id: id.into(),
            secret_hash: [1; 32],
        }
    };
    let account = async |name: &str| {
        let account = NewAccount {
            name: name.into(),
            role: Role::Admin,
            password: PasswordRecord::new("hash"),
            namespace: Default::default(),
        };
        commit(cluster, command::CreateAccount { account }.into()).await;
        TokenAuthor::Account {
            name: name.into(),
            password_revision: cluster.inner.store.account(name).unwrap().password_revision,
        }
    };
    let update = |name: &str, role, password: Option<&str>| {
        Command::from(command::UpdateAccount {
            name: name.into(),
            change: AccountChange {
                role,
                password: password.map(PasswordRecord::new),
                kept_session: None,
            },
        })
    };
    let rotate = Command::from(command::RotateOperator {
        id: "rotated".into(),
        secret_hash: [2; 32],
        previous_until: cluster.inner.clock.now(),
        expires_at: None,
        guessed_seen_by: Default::default(),
    });
    for (author, revocation) in [
        (
            key("deleted").await,
            command::DeleteOperator { id: "deleted".into() }.into(),
        ),
        (key("rotated").await, rotate),
        (
            account("ann").await,
            command::DeleteAccount { name: "ann".into() }.into(),
        ),
        (account("bob").await, update("bob", Some(Role::Editor), None)),
        (account("eve").await, update("eve", None, Some("other hash"))),
    ] {
        assert!(
            author.is_admin(&cluster.inner.store, cluster.inner.clock.now()),
            "{author:?}"
        );
        let token = token_by(cluster, author);
        commit(cluster, revocation).await;
        let joined = two
            .cluster
            .inner
            .ask_to_join(&cluster.inner.addresses.peer, &token)
            .await;
        assert!(
            joined.as_ref().is_err_and(|why| why.contains("no longer valid")),
            "{joined:?}"
        );
    }
    assert_eq!(cluster.membership().members.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_a_wrong_clock_has_dated_in_the_future_are_replaced() {
    let nodes = formed(1).await;
    let cluster = &nodes[0].cluster;
    let store = &nodes[0].cluster.inner.store;
    let next_year = cluster.inner.clock.now().plus(Duration::from_secs(365 * 24 * 3600));
    let newest = || store.shared_keys().unwrap().sealing[0].id;

    let before = newest();
    let rotate = Command::from(command::RotateKeys {
        newest: before,
        sealing: random_key().unwrap(),
        decoy: random_key().unwrap(),
        cache: random_key().unwrap(),
    });
    let envelope = Envelope {
        at: next_year,
        ..cluster
            .inner
            .envelope(WriteOptions::system(), store.encrypt(rotate).unwrap())
    };
    let encoded = cluster.inner.encode(&envelope).unwrap();
    cluster.inner.raft.commit(encoded, PATIENCE).await.unwrap();
    let ring = store.wrapped_keys().unwrap();
    let ring = WrappedKeys {
        version: ring.version + 1,
        rotated_at: next_year,
        ..ring
    };
    commit(cluster, command::SetKeyRing(ring).into()).await;

    wait_until("the keys are kept for a year", || {
        newest() == before + 2 && store.wrapped_keys().unwrap().rotated_at < next_year
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_replaces_the_time_of_a_sender_with_a_wrong_clock() {
    let nodes = formed(1).await;
    let inner = &nodes[0].cluster.inner;
    let mut envelope = inner.envelope(WriteOptions::system(), command::RewriteRecords(Vec::new()).into());
    envelope.at = envelope.at.plus(Duration::from_secs(9 * 3600));
    let outcome = inner.propose(inner.encode(&envelope).unwrap(), PATIENCE).await.unwrap();
    let logged = inner.raft.envelope_at(outcome.revision).await.unwrap();
    assert!(Envelope::decode(&logged).unwrap().at <= inner.clock.now());
}
