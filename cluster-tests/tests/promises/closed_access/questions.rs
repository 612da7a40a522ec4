//! A script on a terminal gets no question, and neither does a person who adds `--yes`.

use anyhow::Result;

use super::Fleet;

const COMMANDS: [&str; 10] = [
    "user disable NAME",
    "user enable NAME",
    "user update NAME --add-attribute a=b",
    "user update NAME --add-group quarantine",
    "user rotate NAME --generate --overlap 1d",
    "user delete NAME",
    "user create NAME --generate --group meters --group quarantine",
    "user delete NAME nobody",
    "ban add --address 10.0.0.0/8",
    "operator account delete NAME",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_person_without_yes_is_asked() -> Result<()> {
    let fleet = Fleet::start().await?;
    let shell = &fleet.shell;
    let mut wrong = Vec::new();
    for name in ["script", "person"] {
        shell
            .script(&format!(
                "user create {name} --scram --group meters --generate
                operator account create {name} --role viewer --password-stdin <<< a long password"
            ))
            .await?;
        for command in COMMANDS.map(|command| command.replace("NAME", name)) {
            let (succeeds, text) = match name {
                "script" => shell.in_script_on_terminal(&command).await?,
                _ => shell.on_terminal(&format!("{command} --yes"), "").await?,
            };
            if !succeeds || text.to_lowercase().contains("[y/n]") {
                wrong.push(format!("{command}: {text}"));
            }
        }
        assert!(
            shell.users("--authenticator scram").await?.contains(name),
            "the twin has changed"
        );
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    fleet.cluster.passed()
}
