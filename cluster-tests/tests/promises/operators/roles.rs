//! Roles of API keys.

use std::collections::BTreeSet;

use anyhow::Result;
use cluster_tests::calls::{
    BUILT_IN, create_built_in, create_operator, create_user, credentials, explain, get_user, login, message, new_user,
};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::DESCRIPTORS;
use portcullis::wire::pb::v1;
use prost_reflect::DescriptorPool;
use serde_json::json;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::command_line::cli::{ask, succeed};

async fn list_users(client: &Client) -> Result<v1::ListUsersResponse, Status> {
    Ok(client.users().list(v1::ListUsersRequest::default()).await?.into_inner())
}

fn code<T>(response: Result<T, Status>) -> Code {
    response.err().map_or(Code::Ok, |status| status.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_api_key_allows_only_what_its_role_allows() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    create_user(&cluster.client(1).await?, "ada", "lovelace").await?;
    every_method_checks_role_and_scope(&cluster).await?;
    viewers_test_no_passwords_and_see_no_attributes(&cluster).await?;
    viewers_list_the_denials_of_all_nodes_with_their_steps(&cluster).await?;
    keys_expire_rotate_and_give_no_more_than_they_have(&cluster).await?;
    missing_wrong_and_deleted_keys_are_refused(&cluster).await?;
    assert!(
        allowed_methods(&cluster, "admin --expires never")
            .await?
            .contains("Nodes/ExportRootKey")
    );
    cluster.passed()
}

/// Creates a key on the command line, and returns it with a client.
async fn key_with(cluster: &Cluster, options: &str) -> Result<(String, Client)> {
    let command = format!("operator create test --role {options}");
    let key = succeed(cluster, &command.split(' ').collect::<Vec<_>>())
        .await?
        .lines()
        .last()
        .unwrap()
        .to_owned();
    Ok((key.clone(), cluster.client_with_key(1, Some(key)).await?))
}

/// The methods that do not refuse this key. Each gets an empty request, which is about the chain `global`.
async fn allowed_methods(cluster: &Cluster, options: &str) -> Result<BTreeSet<String>> {
    let (key, _) = key_with(cluster, options).await?;
    let mut grpc = Grpc::new(
        Endpoint::try_from(format!("http://{}", cluster.node(1)?.api))?
            .connect()
            .await?,
    );
    let mut expected_events = Vec::new();
    let (pool, mut allowed) = (DescriptorPool::decode(DESCRIPTORS)?, BTreeSet::new());
    for service in pool
        .services()
        .filter(|service| service.package_name() == "portcullis.v1")
    {
        for method in service.methods().filter(|method| method.name() != "InitCluster") {
            // Other messages are empty if they are encoded like this one without its header.
            let is_import = method.input().name() == "ImportUsersRequest";
            let part = is_import.then(|| v1::import_users_request::Part::Header(Default::default()));
            let mut request = Request::new(v1::ImportUsersRequest { part });
            request
                .metadata_mut()
                .insert("authorization", format!("Bearer {key}").parse()?);
            let name = format!("{}/{}", service.name(), method.name());
            grpc.ready().await?;
            let response = grpc
                .server_streaming(
                    request,
                    format!("/portcullis.v1.{name}").parse()?,
                    ProstCodec::<_, ()>::default(),
                )
                .await;
            let is_denied = code(response) == Code::PermissionDenied;
            let is_unrecorded = name.starts_with("Login/") && name != "Login/Explain" || name == "Users/AddToImport";
            expected_events.extend((is_denied || !is_unrecorded).then(|| (name.clone(), is_denied)));
            allowed.extend((!is_denied).then_some(name));
        }
    }
    let events = super::audit::events(cluster, json!({"actor": id_of(&key), "routine": true, "limit": 1000})).await?;
    let events: Vec<_> = events
        .into_iter()
        .rev()
        .map(|event| (event.method, event.outcome == "denied"))
        .collect();
    assert_eq!(events, expected_events, "each call leaves one event");
    Ok(allowed)
}

async fn every_method_checks_role_and_scope(cluster: &Cluster) -> Result<()> {
    const LOGINS: &str = "Login/Authenticate Login/AuthenticateStream Login/Authorize Login/AuthorizeStream \
        Login/WatchRevocations Login/CheckClients";
    const CONSTANTS: &str = "Users/GetImportTemplate Authenticators/ListBackends Users/GetReceipt";
    const READS: &str = "Login/Explain Users/List Users/Get Authenticators/List Authenticators/Get Authenticators/GetStatus \
        Authenticators/GetRules Nodes/ListNodes Nodes/GetNodeStatus Nodes/Diagnose Nodes/GetClusterStatus Nodes/GetSettings \
        Authenticators/ListVersions Nodes/ListSettingsVersions Audit/ListChanges Denials/List Denials/ListTopics \
        Users/ListNamespaces RuleSets/List RuleSets/Get RuleSets/Check Bans/List \
        Configuration/Dump Denials/ListLimitedAddresses Operators/GetSignIn Operators/ListSignInVersions \
        Sites/List Sites/Get Sites/GetCopy";
    const WRITES: &str = "Users/Create Users/Update Users/Delete Users/BatchDelete Users/Import Authenticators/Create \
        Authenticators/Update Authenticators/Delete Authenticators/SetEnabled Authenticators/Move Authenticators/Reorder \
        Authenticators/Test Authenticators/ResetMetrics Authenticators/PurgeCache Authenticators/UpdateRules \
        Authenticators/Restore Users/Restore Users/Unlock Users/Rotate RuleSets/Set Bans/Add Bans/Remove \
        Configuration/Apply Configuration/Preview Denials/UnlockAddress Users/BatchUpdate Users/BatchRotate \
        Users/UpdateWithTwins Users/RotateWithTwins Users/DeleteWithTwins Users/BatchDeleteWithTwins \
        Users/BatchUpdateWithTwins Users/BatchRotateWithTwins Users/ImportWithTwins Users/AddToImport";
    create_built_in(&cluster.client(1).await?, json!({"chain": "shop"})).await?;
    for (options, expected) in [
        ("client", &[LOGINS][..]),
        ("client --adapter emqx", &[]),
        ("viewer", &[CONSTANTS, READS]),
        ("editor", &[LOGINS, CONSTANTS, READS, WRITES]),
        // Its logins go to its own chain.
        (
            "editor --chain shop",
            &[
                LOGINS,
                CONSTANTS,
                "Login/Explain Configuration/Preview Users/AddToImport",
            ],
        ),
        (
            "editor --authenticator other",
            &[CONSTANTS, "Configuration/Preview Users/AddToImport"],
        ),
    ] {
        let expected: BTreeSet<_> = expected
            .iter()
            .flat_map(|names| names.split(' '))
            .map(str::to_owned)
            .collect();
        assert_eq!(allowed_methods(cluster, options).await?, expected, "{options}");
    }
    let (_, limited) = key_with(cluster, &format!("editor --authenticator {BUILT_IN}")).await?;
    create_user(&limited, "joan", "clarke").await?;
    let in_two = v1::CreateUserRequest {
        also_in: vec!["other".into()],
        ..new_user("bob", "pw", "")
    };
    assert_eq!(code(limited.users().create(in_two).await), Code::PermissionDenied);
    Ok(())
}

async fn viewers_test_no_passwords_and_see_no_attributes(cluster: &Cluster) -> Result<()> {
    succeed(cluster, &["user", "update", "ada", "--attribute", "phone=1"]).await?;
    let (_, viewer) = key_with(cluster, "viewer").await?;
    assert_eq!(
        code(explain(&viewer, credentials("ada", "guess")).await),
        Code::PermissionDenied
    );
    assert!(
        get_user(&viewer, "ada").await?.attributes.is_empty()
            && list_users(&viewer).await?.users[0].attributes.is_empty()
    );
    Ok(())
}

async fn viewers_list_the_denials_of_all_nodes_with_their_steps(cluster: &Cluster) -> Result<()> {
    for node in [2, 3, 3] {
        login(&cluster.client(node).await?, "ada", "a wrong guess").await?;
    }
    let (_, viewer) = key_with(cluster, "viewer").await?;
    let filter = json!({"client": "AD", "authenticator": "Built-in database", "reason": "BAD_USERNAME_OR_PASSWORD"});
    let request = message::<v1::ListDenialsRequest>(filter)?;
    let denials = wait_for("the denials of the other nodes", async || {
        let denials = viewer.denials().list(request.clone()).await?.into_inner().denials;
        Ok(denials.iter().any(|denial| denial.count == 3).then_some(denials))
    })
    .await?;
    assert_eq!((denials.len(), &denials[0].nodes[..]), (1, &[2, 3][..]));
    let step = &denials[0].steps[0];
    assert_eq!((&*step.authenticator, step.verdict()), (BUILT_IN, v1::Verdict::Denied));
    assert!(!format!("{denials:?}").contains("guess"));

    let (_, limited) = key_with(cluster, "viewer --chain shop").await?;
    let own = message::<v1::ListDenialsRequest>(json!({"chain": "shop"}))?;
    let denials = limited.denials().list(own).await?.into_inner().denials;
    assert!(!denials.is_empty() && denials.iter().all(|denial| denial.chain == "shop"));
    Ok(())
}

async fn keys_expire_rotate_and_give_no_more_than_they_have(cluster: &Cluster) -> Result<()> {
    let (_, elsewhere) = key_with(cluster, "viewer --from 192.0.2.0/24").await?;
    assert_eq!(code(list_users(&elsewhere).await), Code::Unauthenticated);
    let (_, short) = key_with(cluster, "viewer --expires 8s").await?;
    list_users(&short).await?;

    let (key, admin) = key_with(cluster, "admin --expires 10d --from 127.0.0.0/8").await?;
    for (from, never_expires, expected) in [
        (json!(["127.0.0.1"]), false, Code::Ok),
        (json!(["127.0.0.1"]), true, Code::PermissionDenied),
        (json!([]), false, Code::PermissionDenied),
    ] {
        let request = json!({"name": "next", "role": "ADMIN", "scope": {"from": from}, "neverExpires": never_expires});
        assert_eq!(
            code(
                admin
                    .operators()
                    .create(message::<v1::CreateOperatorRequest>(request)?)
                    .await
            ),
            expected
        );
    }
    assert_eq!(
        code(
            admin
                .operators()
                .create_account(v1::CreateAccountRequest::default())
                .await
        ),
        Code::PermissionDenied
    );
    let first_admin = v1::RotateOperatorRequest {
        id: id_of(cluster.api_key()).into(),
        ..Default::default()
    };
    assert_eq!(
        code(admin.operators().rotate(first_admin).await),
        Code::PermissionDenied
    );
    assert!(
        succeed(cluster, &["operator", "delete", id_of(cluster.api_key())])
            .await
            .is_err(),
        "only keys that expire would be left"
    );
    assert!(
        format!("{:?}", ask(cluster, 1, &["status"], "").await?).contains(&format!("operator rotate {}", id_of(&key)))
    );

    let mut old = admin;
    for (overlap, expected) in [("1h", Code::Ok), ("0s", Code::Unauthenticated)] {
        let output = succeed(cluster, &["operator", "rotate", id_of(&key), "--overlap", overlap]).await?;
        assert_eq!(code(list_users(&old).await), expected);
        old = cluster
            .client_with_key(1, output.lines().last().map(str::to_owned))
            .await?;
        list_users(&old).await?;
    }
    wait_for("the key to expire", async || {
        Ok((code(list_users(&short).await) == Code::Unauthenticated).then_some(()))
    })
    .await
}

fn id_of(key: &str) -> &str {
    key.split('_').nth(1).unwrap()
}

async fn missing_wrong_and_deleted_keys_are_refused(cluster: &Cluster) -> Result<()> {
    let without_key = cluster.client_with_key(1, None).await?;
    assert_eq!(code(list_users(&without_key).await), Code::Unauthenticated);
    let wrong = format!("{}x", cluster.api_key());
    assert_eq!(
        code(list_users(&cluster.client_with_key(1, Some(wrong)).await?).await),
        Code::Unauthenticated
    );

    let admin = cluster.client(1).await?;
    let created = create_operator(&admin, "short-lived", v1::Role::Viewer).await?;
    cluster.agree().await?;
    let short = cluster.client_with_key(2, Some(created.api_key)).await?;
    list_users(&short).await?;
    let id = created.operator.map(|operator| operator.id).unwrap_or_default();
    admin
        .operators()
        .delete(v1::DeleteOperatorRequest {
            id,
            ..v1::DeleteOperatorRequest::default()
        })
        .await?;
    wait_for("the deleted key to be refused", async || {
        Ok((code(list_users(&short).await) == Code::Unauthenticated).then_some(()))
    })
    .await?;
    Ok(())
}
