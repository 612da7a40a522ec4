//! The command line as people use it: beside `dev`, with contexts, and on a terminal of 80 columns.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::BUILT_IN;
use cluster_tests::ports::PortBlock;
use cluster_tests::{isolated_command, node_binary, wait_at_most, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::process::Command;

use super::cli::output_of;

const QUESTION: &str = "Continue? [y/N]";
const PROMPT: &str = "[y/N]";

/// A user with a home folder of their own.
struct Shell<'a>(&'a Path);

impl Shell<'_> {
    fn command(&self, program: &str) -> Command {
        let mut command = isolated_command(program);
        command.env("XDG_CONFIG_HOME", self.0).current_dir(self.0);
        command
    }

    /// Runs a command as a script does. Returns standard output and then standard error.
    async fn script(&self, line: &str, input: &str, code: i32) -> Result<String> {
        let output = output_of(self.command(node_binary!()).args(line.split(' ')), input).await?;
        ensure!(output.status.code() == Some(code), "{line}: {output:?}");
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    }

    async fn json(&self, line: &str, code: i32) -> Result<Value> {
        let text = self.script(&format!("{line} -o json"), "", code).await?;
        let first = serde_json::Deserializer::from_str(&text).into_iter().next();
        first.context("no output")?.with_context(|| text.clone())
    }

    /// Runs a command on a pseudo-terminal, and checks that only single words are wider than it.
    async fn terminal(&self, line: &str, typed: &str, code: i32) -> Result<String> {
        let shell = format!("stty cols 80 rows 24 && set -m && \"$PROGRAM\" {line}");
        let mut script = self.command("script");
        script.env("PROGRAM", node_binary!()).env("SHELL", "/bin/sh");
        let output = output_of(script.args(["-qec", &shell, "/dev/null"]), typed).await?;
        let text = String::from_utf8(output.stdout)?.replace('\r', "");
        ensure!(output.status.code() == Some(code), "{line}: {}: {text}", output.status);
        // The answer is typed ahead, so its line break does not follow the question.
        let text = text.replace(PROMPT, &format!("{PROMPT}\n"));
        let fits = |line: &str| line.chars().count() <= 80 || !line.trim().contains(' ');
        ensure!(text.lines().all(fits), "{line} is too wide:\n{text}");
        Ok(text)
    }
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is missing in:\n{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_work_beside_dev_fit_the_terminal_and_ask_before_harm() -> Result<()> {
    let (home, data, ports) = (tempfile::tempdir()?, tempfile::tempdir()?, PortBlock::reserve()?);
    let shell = Shell(home.path());
    let mut dev = shell
        .command(node_binary!())
        .args([
            "dev",
            "--nodes",
            "1",
            "--base-port",
            &ports.first().to_string(),
            "--dir",
        ])
        .arg(data.path())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let state: Value = wait_at_most("dev.json", Duration::from_secs(60), async || {
        Ok(Some(serde_json::from_slice(&std::fs::read(
            data.path().join("dev.json"),
        )?)?))
    })
    .await?;
    // A failed check must not leave the node running, so `dev` gets a signal that it can pass on.
    let pid = dev.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    let stop = StopOnDrop(pid.context("`dev` is not running")?);

    users_are_disabled_restored_and_denied(&shell).await?;
    names_work_wherever_ids_do(&shell).await?;
    single_settings_change(&shell).await?;
    contexts_keep_their_keys_to_themselves(&shell, &state).await?;
    reports_fit_the_terminal(&shell).await?;
    harmful_changes_need_a_confirmation(&shell).await?;
    a_weak_hash_is_not_shown_as_an_expired_user(&shell).await?;
    deletions_count_every_kind_of_user(&shell).await?;
    an_update_is_tested_first_on_a_terminal(&shell).await?;
    a_ban_that_may_match_no_client_is_questioned(&shell).await?;
    lists_and_results_show_what_people_need(&shell).await?;

    let link = std::fs::read_dir(home.path().join("portcullis/dev"))?.next();
    let link = link.context("`dev` has no link")??.path();
    drop(stop);
    dev.wait().await?;
    // As after a crash.
    std::os::unix::fs::symlink(data.path(), link)?;
    has(&shell.script("--context dev status", "", 1).await?, "does not run");
    Ok(())
}

struct StopOnDrop(Pid);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        let _has_ended = kill_process(self.0, Signal::TERM);
    }
}

async fn users_are_disabled_restored_and_denied(shell: &Shell<'_>) -> Result<()> {
    const LOGIN: &str = "login --username annette --password-stdin";
    shell.script("user add annette --password-stdin", "pw", 0).await?;
    shell.script("user disable annette", "", 0).await?;
    has(
        &shell.script(LOGIN, "pw", 1).await?,
        "Denied: Wrong password.\ndecision DENY",
    );
    has(
        &shell.script(&format!("{LOGIN} --explain"), "pw", 1).await?,
        "Denied: User disabled.",
    );
    let denial = wait_for("the denial", async || {
        let denials = shell.json("denials --client annette --reason user-disabled", 0).await?;
        Ok(denials["denials"][0]["id"].as_str().map(str::to_owned))
    })
    .await?;
    has(
        &shell.terminal(&format!("denials {denial}"), "", 0).await?,
        "Built-in database  Denied",
    );
    shell.script("user enable annette", "", 0).await?;
    shell.script("user rm annette", "", 0).await?;
    shell.script(LOGIN, "pw", 1).await?;
    shell.script("user restore annette", "", 0).await?;
    assert_eq!(
        shell.script(LOGIN, "pw", 0).await?,
        "Allowed by Built-in database.\ndecision ALLOW\n"
    );
    has(&shell.script("user restore demo", "", 1).await?, "30 minutes");
    Ok(())
}

async fn names_work_wherever_ids_do(shell: &Shell<'_>) -> Result<()> {
    assert_eq!(
        shell.json("authenticator get built_in_database", 0).await?["id"],
        BUILT_IN
    );
    has(
        &shell.script("authenticator get built_in_databse", "", 1).await?,
        BUILT_IN,
    );
    let error = shell.json("user get anette --authenticator built-in", 1).await?;
    assert_eq!(
        [&error["error"]["code"], &error["error"]["hint"]],
        ["NOT_FOUND", "Did you mean `annette`?"]
    );
    assert_eq!(shell.json("user get", 2).await?["error"]["code"], "USAGE");
    assert!(!shell.script("user get \u{1b}[2J", "", 1).await?.contains('\u{1b}'));

    let created = shell.json("operator create broker --role client", 0).await?;
    let key = created["apiKey"].as_str().context("no key")?;
    let endpoint = shell.json("context list", 0).await?["contexts"][0]["endpoints"][0].take();
    let line = format!(
        "user list --endpoint {} --api-key {key}",
        endpoint.as_str().context("no endpoint")?
    );
    has(
        &shell.script(&line, "", 1).await?,
        "`broker` has the role client, but this needs the role viewer",
    );
    assert_eq!(
        shell.json("operator rotate broker", 0).await?["operator"]["id"],
        created["operator"]["id"]
    );
    has(
        &shell.script("operator rotate brocker", "", 1).await?,
        "Did you mean `broker`?",
    );
    has(
        &shell.script("operator create broker --role client", "", 0).await?,
        "already has the name",
    );
    has(&shell.script("operator delete broker", "", 1).await?, "is ambiguous");
    Ok(())
}

async fn single_settings_change(shell: &Shell<'_>) -> Result<()> {
    let mut example: Value = serde_json::from_str(&shell.script("authenticator example postgresql", "", 0).await?)?;
    // Nothing listens on port 1.
    example["settings"]["server"] = json!("127.0.0.1:1");
    shell
        .script("authenticator create --no-test -f -", &example.to_string(), 0)
        .await?;
    let set = "authenticator update postgresql --set pool_size=3 --set password_hash_algorithm.salt_position=suffix";
    shell.script(&format!("{set} --set timeout=7s"), "", 0).await?;
    let partial = r#"{"settings": {"pool_size": 4}}"#;
    shell.script("authenticator update postgresql -f -", partial, 0).await?;
    let stored = shell.json("authenticator get postgresql", 0).await?;
    let settings = &stored["settings"];
    assert_eq!((&stored["timeout"], &settings["pool_size"]), (&json!("7s"), &json!(4)));
    assert_eq!(
        [
            &settings["password"],
            &settings["password_hash_algorithm"]["salt_position"]
        ],
        ["******", "suffix"]
    );
    let redirect = "authenticator update postgresql --set server=127.0.0.2:1";
    has(&shell.script(redirect, "", 1).await?, "Enter the password again");
    let whole = shell
        .script("authenticator update postgresql -f -", &example.to_string(), 0)
        .await?;
    has(&whole, "reset `pool_size`");

    has(
        &shell.script("login --username bob --password-stdin", "pw", 2).await?,
        "Not decided: ",
    );
    // A script deletes only the id that it names.
    has(
        &shell.script("authenticator delete postgresql", "", 0).await?,
        "does not exist",
    );
    has(
        &shell.script("authenticator delete postgresql --yes", "", 0).await?,
        "Deleted",
    );
    shell.script("authenticator history postgresql", "", 0).await?;
    Ok(())
}

async fn contexts_keep_their_keys_to_themselves(shell: &Shell<'_>, state: &Value) -> Result<()> {
    let text = |pointer| state.pointer(pointer).and_then(Value::as_str).context("no such field");
    let (key, grpc, http) = (text("/admin_api_key")?, text("/nodes/0/grpc")?, text("/nodes/0/http")?);
    let by_name = format!("http://{}", grpc.replace("127.0.0.1", "localhost"));
    shell
        .script(
            &format!("context add web --endpoint http://{http} --api-key-stdin"),
            key,
            0,
        )
        .await?;
    has(&shell.script("user list", "", 1).await?, "the dashboard's port");
    has(
        &shell.script(&format!("user list --endpoint {by_name}"), "", 1).await?,
        "UNAUTHENTICATED",
    );
    shell
        .script(
            &format!("context add local --endpoint {by_name} --api-key-stdin"),
            key,
            0,
        )
        .await?;
    shell.script("context use local", "", 0).await?;
    has(&shell.script("user list", "", 0).await?, "annette");
    for list in ["context list", "context list -o json"] {
        let listed = shell.script(list, "", 0).await?;
        ensure!(listed.contains(&by_name) && !listed.contains(key), "{listed}");
    }
    let file = shell.0.join("portcullis/contexts.toml");
    assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    std::fs::write(&file, "[contexts")?;
    has(&shell.script("user list", "", 1).await?, "is damaged in line 1");
    shell
        .script(&format!("user list --endpoint {by_name} --api-key {key}"), "", 0)
        .await?;
    Ok(std::fs::remove_file(file)?)
}

async fn reports_fit_the_terminal(shell: &Shell<'_>) -> Result<()> {
    for (line, part) in [
        ("user list", "annette"),
        ("operator list", "broker"),
        (
            "operator create dated --role client --expires 2099-01-31",
            "2099-01-31T00:00:00Z",
        ),
        ("operator rotate dated --expires 1.2.2099", "The old key works until"),
        ("audit list", "viewed the operators"),
        ("denials", "annette"),
        ("authenticator get built-in", "user_id_type"),
        ("authenticator status built-in", "ALLOWED  DENIED  NOT FOUND  ERRORS"),
        ("authenticator schema ldap", "query_timeout  default 5s"),
    ] {
        has(&shell.terminal(line, "", 0).await?, part);
    }
    has(&shell.script("audit list", "", 0).await?, "Operators/List");
    has(&shell.script("authenticator status built-in", "", 0).await?, "NOMATCH");
    assert!(!shell.terminal("status --wait 30s", "", 0).await?.contains("STATE HASH"));
    has(&shell.script("status --wide --wait 30s", "", 0).await?, "STATE HASH");
    has(
        &shell.terminal("doctor || true", "", 0).await?,
        "`no_authenticator` is `allow`",
    );
    Ok(())
}

async fn harmful_changes_need_a_confirmation(shell: &Shell<'_>) -> Result<()> {
    let refused = shell.terminal("cluster remove 9 --compromised", "n\n", 1).await?;
    has(&refused, "export-root-key");
    has(&refused, "nothing was changed");

    let refuse = async |line: &str, consequence: &str| {
        let text = shell.terminal(line, "n\n", 1).await?;
        for part in [consequence, QUESTION, "nothing was changed"] {
            has(&text, part);
        }
        anyhow::Ok(())
    };
    let opens = "Chain `global` will allow every client";
    refuse("authenticator delete built-in", "and its 2 users").await?;
    refuse("authenticator disable built-in", opens).await?;
    refuse("rules set --no-match allow", "every topic").await?;
    refuse("authenticator update built-in --set enabled=false", opens).await?;
    std::fs::write(
        shell.0.join("off.json"),
        r#"{"mechanism": "scram", "backend": "built_in_database", "enable": false}"#,
    )?;
    refuse("authenticator create -f off.json --chain own", "Chain `own` will allow").await?;
    assert_eq!(
        shell.json("authenticator list", 0).await?["authenticators"][0]["enabled"],
        true
    );

    let off = shell.json("authenticator disable built-in", 0).await?["revision"].take();
    let allow = shell.json("settings set --session-idle 1h", 0).await?["revision"].take();
    let [off, allow] = [&off, &allow].map(|revision| revision.as_str().unwrap_or_default());
    shell.script("settings set --no-authenticator deny", "", 0).await?;
    refuse("settings set --no-authenticator allow", opens).await?;
    refuse(&format!("settings restore {allow}"), opens).await?;
    assert!(
        !shell
            .terminal("settings set --no-authenticator allow --yes", "", 0)
            .await?
            .contains(QUESTION)
    );
    shell.script("authenticator enable built-in", "", 0).await?;
    refuse(&format!("authenticator restore built-in {off}"), opens).await?;
    has(&shell.terminal("authenticator rm built-in", "y\n", 0).await?, "Deleted");
    Ok(())
}

const DATABASE: &str = r#"{"mechanism": "password_based", "backend": "built_in_database"}"#;

async fn a_weak_hash_is_not_shown_as_an_expired_user(shell: &Shell<'_>) -> Result<()> {
    shell
        .script("authenticator create -f - --chain legacy", DATABASE, 0)
        .await?;
    std::fs::write(shell.0.join("htpasswd"), "veteran:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n")?;
    shell.script("user import htpasswd --chain legacy", "", 0).await?;
    let login = "login --listener legacy --username veteran --password-stdin";
    let explained = shell.script(&format!("{login} --explain"), "password", 1).await?;
    has(&explained, "Denied: Weak hash.");
    shell.script(login, "password", 1).await?;
    wait_for("the denial", async || {
        let denials = shell.terminal("denials --client veteran", "", 0).await?;
        Ok(denials.contains("Weak hash").then_some(()))
    })
    .await
}

async fn deletions_count_every_kind_of_user(shell: &Shell<'_>) -> Result<()> {
    for file in [DATABASE, r#"{"mechanism": "certificate"}"#] {
        shell.script("authenticator create -f - --chain plant", file, 0).await?;
    }
    let authority = cluster_tests::authority::Authority::new("plant")?;
    std::fs::write(shell.0.join("valve.pem"), authority.client("valve")?.certificate)?;
    for options in [
        "--namespace north --generate",
        "--namespace south --generate",
        "--namespace north --authenticator certificate --certificate valve.pem",
    ] {
        shell
            .script(&format!("user create valve --chain plant {options}"), "", 0)
            .await?;
    }
    for (line, users) in [
        ("authenticator delete built-in --chain plant", "its 2 users"),
        ("authenticator delete certificate --chain plant", "its 1 user"),
        ("namespace delete north", "deletes 2 users"),
    ] {
        let text = shell.terminal(line, "n\n", 1).await?;
        has(&text, users);
        has(&text, QUESTION);
    }
    Ok(())
}

async fn an_update_is_tested_first_on_a_terminal(shell: &Shell<'_>) -> Result<()> {
    let mut ports = PortBlock::reserve()?;
    let unreachable = json!({
        "mechanism": "password_based", "backend": "redis",
        "settings": {"server": ports.take()?, "cmd": "HMGET user:${username} password_hash"},
    });
    shell
        .script(
            "authenticator create -f - --chain cache --no-test",
            &unreachable.to_string(),
            0,
        )
        .await?;
    let update = |change: &str| format!("authenticator update redis --chain cache --set {change}");
    let refusal = "nothing was changed, because the test failed";
    has(&shell.terminal(&update("pool_size=2"), "", 1).await?, refusal);
    has(&shell.script(&update("pool_size=2 --test"), "", 1).await?, refusal);
    shell.script(&update("pool_size=2"), "", 0).await?;
    for change in [
        "pool_size=3 --no-test",
        "on_failure=deny",
        "enabled=false --yes",
        "pool_size=4",
    ] {
        shell.terminal(&update(change), "", 0).await?;
    }
    has(&shell.terminal(&update("enabled=true"), "", 1).await?, refusal);
    Ok(())
}

async fn a_ban_that_may_match_no_client_is_questioned(shell: &Shell<'_>) -> Result<()> {
    for options in [
        "--username 'ada '",
        "--client-id 198.51.100.0/24",
        "--username ada --namespace nroth",
    ] {
        has(
            &shell.terminal(&format!("ban add {options}"), "n\n", 1).await?,
            QUESTION,
        );
    }
    assert_eq!(shell.json("ban list", 0).await?, json!({}));
    let mistyped = shell.terminal("ban add --username Nobody", "", 0).await?;
    assert!(mistyped.contains("spelling"), "{mistyped}");
    shell.script("ban remove --username Nobody", "", 0).await?;
    let in_script = shell.script("ban add --client-id pump-* --wait", "", 4).await?;
    has(&in_script, "Banned the client ID `pump-*`");
    has(&in_script, "the access is not closed");
    assert_eq!(in_script.matches("no wildcards").count(), 1);
    let usual = shell
        .terminal("ban add --username ada --namespace north", "", 0)
        .await?;
    has(&usual, "Banned the user name `ada` in `north`");
    Ok(())
}

async fn lists_and_results_show_what_people_need(shell: &Shell<'_>) -> Result<()> {
    std::fs::write(shell.0.join("farm.json"), DATABASE)?;
    std::fs::write(
        shell.0.join("farm.csv"),
        "user_id,password,groups,client_id\nsilo,pw,barn,silo-1\n",
    )?;
    for (line, code, part) in [
        ("authenticator create -f farm.json --chain farm", 0, "Created `"),
        // A file as standard error keeps the progress bar off the terminal.
        (
            "user import farm.csv --chain farm --dry-run 2>notes && cat notes",
            0,
            "silo-1     barn",
        ),
        (
            "user import farm.csv --chain farm 2>notes",
            0,
            "1 row: 1 created (revision",
        ),
        ("user list --chain farm", 0, "silo  active  silo-1     barn"),
        ("user update silo --chain farm --add-group yard", 0, "barn, yard"),
        (
            "audit changes --limit 1",
            0,
            "user silo (chain farm)\n  Groups: barn → barn, yard\n",
        ),
        ("rules set --chain farm 'allow all grain'", 0, "updated by  admin"),
        (
            "user get valve --chain plant --namespace north --authenticator certificate",
            0,
            "pinned certificate",
        ),
        ("authenticator example certificate", 0, "file:devices-ca.pem"),
        ("group list", 2, "portcullis user list --group NAME"),
    ] {
        has(&shell.terminal(line, "", code).await?, part);
    }
    let piped = shell.script("user list --chain farm", "", 0).await?;
    let headings: Vec<_> = piped.split_whitespace().take(11).collect();
    assert_eq!(
        headings.join(" "),
        "USER SUPERUSER DISABLED EXPIRES HASH ATTRIBUTES REVISION STATUS CLIENT ID GROUPS"
    );

    let client = "--listener farm --username silo --client-id silo-1";
    let login = format!("login {client} --password-stdin --publish grain");
    has(&shell.script(&login, "pw", 0).await?, "allow all grain");
    shell
        .script("ban add --client-id silo-1 --reason stolen", "", 0)
        .await?;
    has(
        &shell
            .terminal(&format!("authorize {client} publish grain"), "", 1)
            .await?,
        "The client ID `silo-1` is banned (stolen).",
    );
    Ok(())
}
