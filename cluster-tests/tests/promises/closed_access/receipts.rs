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
rules set --username m 'allow all acme/1' => 0 a member such as `m`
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

const EXIT_CODES: &str = r#"
authenticator delete certificate --yes
user import - <<< user,pwd|a1,one|a2,two|a3,six|b1,ten|b2,new
user delete a1 --wait
user delete a1 --wait => 0 is deleted already
user delete a1 => 1 a1
user delete a9 --wait => 1 a9
user bulk delete --yes --wait --names - <<< a1|a2|a3 => 0 2 deleted
user bulk delete --yes --wait --names - <<< a1|a2|a3 => 0 1 of 1 node refuses 3 users
user bulk delete --dry-run --names - <<< a1|a2|a3 => 0 No user matches
user bulk delete --yes --wait --names - <<< a1|B1 => 4 no such user
user bulk delete --yes --wait --names - <<< B1|B2 => 1 no name of the list
user bulk delete --yes --wait --prefix a => 0 1 of 1 node
user bulk delete --yes --wait --namespace acme --names - <<< a1 => 1 no name of the list
user bulk disable --yes --wait --names - <<< a1|b2 => 0 1 changed
user delete a1 a2 --wait
user delete --stdin --wait <<< b1,meters|b2,meters => 4 no such user
ban add --username b1 --wait
ban add --username a1 --wait
ban add --username bb1 --wait => 4 check its spelling
ban add --username b1 --namespace acne --wait => 4 check its spelling
ban add --client-id 'b1 ' --wait => 4 check its spelling
ban add --client-id unknown --wait
user create t --namespace solo --generate
user update t --namespace solo --add-group quarantine --wait => 4 denies nothing
user bulk add-group quarantine --namespace solo --all --yes --wait => 4 denies nothing
user bulk disable --yes --wait --names - <<< solo:t => 1 no name of the list
user create q --group meters --generate
user update q --add-group quarantin --wait => 4 Did you mean
user update q --add-group isolation --first --wait => 4 denies nothing
user update q --add-group label --wait => 0 has no rules
user update q --group quarantine --group meters --wait => 0 refuses the topics
rules set --username other 'allow all acme/1'
rules set --username q 'deny all acme/1'
rules set --username q --no-rules
rules set --group meters 'allow all #'
rules set --client-id any 'allow all acme/1' => 0 a member such as `q`
rules set --client-id any --no-rules
apply --yes -f DIR/names.yaml => 0 a member such as `q`
rules set --username q --no-rules
authenticator create --no-test -f - <<< {"mechanism": "rules", "backend": "stored"} => 0 stored
authenticator create --no-test -f - <<< {"mechanism": "rules", "backend": "list", "blocks": [{"rules": "allow all acme/1"}]} => 0 list
authenticator move rules:list top => 0 a member such as `q`
authenticator move rules:list bottom => 0 rules:list
user bulk add-group meters --first --prefix q --yes => 0 `meters` comes first
user update q --group early --group quarantine => 0 has no rules
rules set --group early 'allow all acme/1' => 0 a member such as `q`
user create twin --scram --password-stdin <<< first
user rotate twin --twins --overlap 1h --password-stdin <<< second
user rotate twin --overlap 1h --keep current --password-stdin <<< third => 0 unless you have rotated it too
user rotate twin --authenticator scram --overlap 1h --keep current --password-stdin <<< third
user update twin --end-overlap --wait => 4 scram:built_in_database
user update twin --authenticator scram --end-overlap --wait => 0 refuses new logins
user rotate twin --twins --overlap 1h --generate
user bulk end-overlap --prefix twin --yes --wait => 4 scram:built_in_database
user bulk end-overlap --prefix twin --authenticator scram --yes --wait => 0 refuses new logins"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_exits_with_0_only_if_all_that_was_named_is_closed() -> Result<()> {
    let fleet = Fleet::start().await?;
    let rules = fleet.write("names.ndjson", &json!({"username": "q", "rules": ["allow all acme/1"]}))?;
    fleet.write("names.yaml", &json!({"chain": "global", "name_rules": rules}))?;
    fleet.play(EXIT_CODES).await?;
    fleet.cluster.passed()
}
