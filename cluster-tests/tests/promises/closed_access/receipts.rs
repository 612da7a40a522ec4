//! Receipts and warnings that depend on earlier changes, on a list of names, or on the scope of a key.

use anyhow::Result;
use cluster_tests::calls::{BUILT_IN, SCRAM, message};
use portcullis::wire::pb::v1 as pb;
use serde_json::json;
use tonic::Code;

use super::Fleet;

const SCRIPT: &str = r#"
user create m --group meters --password-stdin <<< same
user rotate m --overlap 0s --wait --password-stdin <<< same => 4 does not differ
user rotate m --overlap 0s --wait --request-id new --password-stdin <<< other
user rotate m --overlap 0s --wait --request-id new --password-stdin <<< other
user disable m --request-id once
user enable m
user disable m --request-id once --wait => 4 has changed again
ban add --username m --request-id banned
ban remove --username m
ban add --username m --request-id banned --wait => 4 was lifted
user bulk rotate --prefix m --overlap 1h --passwords DIR/one.csv --yes --wait
user bulk rotate --resume --overlap 0s --passwords DIR/one.csv --yes --wait => 4 its overlap goes on
user create pair --scram --password-stdin <<< ${PASSWORD} => 0 placeholder
user update pair --wait --password-stdin <<< new => 4 scram:built_in_database
user update pair --wait --authenticator scram --password-stdin <<< new
user update pair --client-id only-this => 0 keeps its rights
user bulk rotate --prefix pair --overlap 0s --passwords DIR/pair.csv --yes --wait => 4 scram:built_in_database
user bulk rotate --resume --authenticator scram --overlap 0s --passwords DIR/pair.csv --yes --wait
user create Ⅸ --scram --generate
ban add --username Ⅸ --wait => 4 another namespace or spelling
user disable Ⅸ --wait => 4 `IX`
user create m --namespace acme --generate
rules set --namespace acme --group pumps 'allow all acme/#' => 0 no members
user bulk add-group pumps --namespace acme --all --dry-run
user bulk add-group pumps --all --dry-run => 0 has no rules
user bulk rotate --namespace acme --all --overlap 0s --passwords DIR/acme.csv --yes
user bulk rotate --resume --overlap 0s --passwords DIR/acme.csv --yes => 1 namespace `acme`
user bulk rotate --resume --namespace acme --overlap 0s --passwords DIR/acme.csv --yes
user update m --add-group quarantine --first --wait
rules set --username m 'allow all acme/1'
doctor --wide => 0 only denies, but not for all
user update m --add-group quarantine --first --wait => 4 rules of its user name
user bulk disable --group meters --yes --wait --names - <<< m|M2||pair,| => 4 in line 2, 4
user bulk disable --yes -o json --names - <<< m|M2 => 0 unknownLines
user bulk disable --yes --names - <<< "Serial"|"m" => 1 without quotes
user create r --password-stdin <<< first
user rotate r --overlap 1h --password-stdin <<< first => 0 does not differ
user rotate r --overlap 1h --generate --keep old
user update r --wait --password-stdin <<< first => 4 does not differ
rules set --client-id other 'allow all acme/1'
user update r --group quarantine --wait => 4 can choose a client ID
user update r --group quarantine --client-id own --wait
ban add --username acme:m --no-tenants --wait => 4 leaves out tenants
ban remove --username acme:m
user create acme:m --authenticator certificate
ban add --namespace acme --username acme:m --wait => 4 another namespace or spelling
ban add --username acme:m --wait
ban remove --username acme:m
user disable acme:m --wait => 4 in `certificate`
user create r --namespace solo --generate
user delete r --namespace solo --wait => 4 no users any more
user delete pair nobody --yes => 0 scram:built_in_database"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_holds_only_if_the_stored_state_has_what_it_claims() -> Result<()> {
    let fleet = Fleet::start().await?;
    fleet.play(SCRIPT).await?;
    a_key_learns_only_about_its_scope(&fleet).await?;
    fleet.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_user_gets_a_warning_if_its_name_has_unseen_characters() -> Result<()> {
    let script = "
user create 'plant/7 ' --generate => 0 ends with a space
user create ' plant/7' --generate -o json => 0 ends with a space
user create plant\u{200b}7 --generate => 0 invisible character
user create 'Zoë Smith' --generate";
    let fleet = Fleet::start().await?;
    fleet.play(script).await?;
    fleet.cluster.passed()
}

async fn a_key_learns_only_about_its_scope(fleet: &Fleet) -> Result<()> {
    fleet.shell.text("user create both --scram --generate").await?;
    let limited = fleet
        .shell
        .with_new_key(&format!("one --role editor --authenticator {BUILT_IN}"))
        .await?;
    limited
        .refused("user disable both --wait", "in another authenticator")
        .await?;

    let tenant = fleet
        .shell
        .with_new_key("portal --role editor --namespace acme")
        .await?;
    let ban = json!({"kind": "USERNAME", "value": "m", "namespace": "other"});
    for (shell, claim, code) in [
        (
            &limited,
            json!({"authenticator": SCRAM, "userIds": ["both"]}),
            Code::PermissionDenied,
        ),
        (&limited, json!({"bans": [ban]}), Code::PermissionDenied),
        (
            &tenant,
            json!({"namespace": "other", "userIds": ["m"]}),
            Code::PermissionDenied,
        ),
        (&tenant, json!({"bans": [ban]}), Code::PermissionDenied),
        (&tenant, json!({"userIds": vec!["m"; 1001]}), Code::InvalidArgument),
    ] {
        let client = fleet.cluster.client_with_key(1, Some(shell.key().to_owned())).await?;
        let request: pb::GetReceiptRequest = message(json!({"revision": 1, "claim": claim}))?;
        assert_eq!(
            client.users().get_receipt(request).await.unwrap_err().code(),
            code,
            "{claim}"
        );
    }
    Ok(())
}
