//! What a terminal and the dashboard offer, and what a change with twins refuses.

use anyhow::Result;
use cluster_tests::calls::BUILT_IN;

use super::Fleet;

const SCRIPT: &str = r"
user create m --scram --group meters --password-stdin <<< first
user update m --twins --wait --request-id once --password-stdin <<< second
user update m --twins --wait --request-id once --password-stdin <<< second
user update m --twins --request-id once --password-stdin <<< third => 1 already used
login --username m --scram sha256 --password-stdin <<< first => 1 DENY
user delete m --twins --wait --request-id gone
user delete m --twins --wait --request-id gone
user restore m
login --username m --scram sha256 --password-stdin <<< second
user rotate m --twins --overlap 1h --password-stdin <<< third
login --username m --scram sha256 --password-stdin <<< third
TERMINAL user disable m <<< what| => 1 nothing was changed
TERMINAL user disable m <<< n| => 0 can still log in
TERMINAL user disable m --no-twins => 0 can still log in
TERMINAL user disable m --wait <<< |
user enable m
user import - --twins --on-conflict merge --dry-run <<< user,enabled|m,yes => 0 will lift restrictions
user bulk enable --all --yes --twins => 0 1 changed
TERMINAL user update m --add-group quarantine --wait <<< ||
user update m --remove-group quarantine --twins
TERMINAL user bulk add-group quarantine --all --yes => 0 comes first
TERMINAL user bulk add-group quarantine --all --wait <<< ||y|
TERMINAL user create n --generate --group meters --group quarantine <<< | => 0 quarantine, meters
TERMINAL user import DIR/rows.json --on-conflict merge <<< | => 0 Changed 1 twin
user import - --twins --on-conflict merge <<< user,hash|m,2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b => 0 as before
user create ｍ --generate
user delete ｍ --twins
user update m --authenticator scram --expires-at 2020-01-01 => 0 can still log in
user update m --twins --expires-at 2090-01-01 => 1 an earlier expiry
user import - --twins --on-conflict merge <<< user,hash|m,3bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b => 0 blocked now
user update m --twins --never-expires
user create lone --authenticator scram --generate
user import - --twins <<< user,pwd|lone,fifth => 0 Changed 1 twin
user disable lone --request-id half => 0 can still log in
user disable lone --request-id half --twins => 1 already used
user delete lone => 0 can still log in
user delete lone none --yes --twins => 0 Deleted 1 user
user update m --authenticator scram --add-group beta
user update m --twins --remove-group meters => 1 has other groups
user get m => 0 quarantine, meters";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twins_change_in_one_write_and_people_are_offered_that_first() -> Result<()> {
    let fleet = Fleet::start().await?;
    fleet.write(
        "rows.json",
        &serde_json::json!([{"user_id": "m", "password": "fourth"}]),
    )?;
    fleet.play(SCRIPT).await?;

    let limited = fleet
        .shell
        .with_new_key(&format!("one --role editor --authenticator {BUILT_IN}"))
        .await?;
    limited.refused("user disable m --twins", "cannot change twins").await?;
    let changed = fleet.shell.json("user update m --twins --client-id m").await?;
    assert_eq!(
        fleet.shell.json("user get m --authenticator scram").await?["revision"],
        changed["revision"]
    );

    let users = format!("/authenticators/{BUILT_IN}/users");
    for (page, has_offer) in [
        ("m/edit", true),
        ("m/rotate", true),
        ("import", true),
        ("n/edit", false),
    ] {
        let body = fleet.editor.get(&format!("{users}/{page}")).await?.body;
        let is_ticked = body
            .split('<')
            .any(|tag| tag.contains(r#"name="twins""#) && tag.contains("checked"));
        assert_eq!(is_ticked, has_offer, "{page}");
    }
    let fields = [("disabled", "true"), ("action", "disable"), ("user", "m")];
    for button in ["/m/delete", "/m/disabled", ""] {
        let page = fleet.editor.post(&format!("{users}{button}"), &fields).await?;
        assert!(page.body.contains(" everywhere"), "{button}");
    }
    assert_eq!(fleet.shell.json("user get m").await?["revision"], changed["revision"]);
    fleet.cluster.passed()
}
