//! Reads the configuration of each program from its page of the manual, and runs the check at the end of that page.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::create_user;
use cluster_tests::manual::{OutputComparer, Page};
use tokio::process::Command;

use super::setup::{AdapterTest, run};
use crate::command_line::shell::Shell;

const PROXIES: [&str; 4] = ["nginx", "Caddy", "Traefik", "Envoy"];

fn page_of(program: &str) -> Result<Page> {
    let name = match program {
        "ExHook" => "emqx",
        "mosquitto-go-auth" => "go-auth",
        _ if PROXIES.contains(&program) => "proxies",
        _ => program,
    };
    Page::read(&format!("docs/{}.md", name.to_lowercase()))
}

/// A code block that configures a program. The first one has the number 0.
pub(super) fn documented(program: &str, number: usize) -> String {
    let section = match program {
        "ExHook" => "ExHook",
        _ if PROXIES.contains(&program) => program,
        _ => "Configure",
    };
    let page = page_of(program).unwrap();
    let mut blocks = page.blocks.into_iter().filter(|block| block.section == section);
    blocks.nth(number).unwrap().text
}

/// Creates two users of the example fleet, and runs the page's commands against the program at `address`.
pub(super) async fn check_as_documented(test: &AdapterTest, program: &str, address: SocketAddr) -> Result<()> {
    let client = test.cluster.client(1).await?;
    create_user(&client, "meter-001", "secret-001").await?;
    create_user(&client, "billing", "secret-billing").await?;
    Shell::new(&test.cluster, 1)?
        .text("user update meter-001 --add-rule 'allow publish data/east/meter-001/#'")
        .await?;
    test.cluster.agree().await?;

    let steps = page_of(program)?.steps()?;
    ensure!(!steps.is_empty(), "the page of {program} has no check");
    let mut comparer = OutputComparer::new()?;
    for step in steps {
        let command = step
            .command
            .replace("-p 1883 ", &format!("-h {} -p {} ", address.ip(), address.port()))
            .replace("127.0.0.1:80/", &format!("{address}/"))
            .replace("127.0.0.1:1812 ", &format!("{address} "));
        ensure!(command != step.command, "`{command}` names no known port");
        let script = format!("exec 2>&1\n{command}");
        let output = run(Command::new("sh").args(["-c", &script]).env("no_proxy", "*")).await?;
        let printed = String::from_utf8(output.stdout)?;
        comparer.compare(&step.output, &printed).context(command)?;
        ensure!(
            output.status.success() || !printed.is_empty(),
            "`{}` has failed silently",
            step.command
        );
    }
    Ok(())
}
