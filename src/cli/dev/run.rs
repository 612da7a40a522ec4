//! Starts the cluster, runs it until a signal comes, and stops it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::Args;
use tokio::signal::unix::SignalKind;

use super::files::{DevNode, DevState, Layout};
use super::processes::Processes;
use super::setup::{self, DEMO_USER};
use crate::cli::output::{exit_code, note, print};
use crate::cli::setup_token;
use crate::node::StopSignals;

#[derive(Args, Debug)]
#[command(after_help = "\
The command creates a user, tests a login on each node and prints how to continue. Start it again with the same folder to \
continue with the same data. Node n reads its `bootstrap_file` from DIR/node-n/data/bootstrap.

Examples:
  portcullis dev
  portcullis dev --nodes 1 --data-dir /tmp/portcullis")]
pub(in crate::cli) struct DevOptions {
    /// Number of nodes
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Folder for the data of all nodes
    #[arg(long, value_name = "DIR", default_value = "portcullis-dev")]
    data_dir: PathBuf,
    /// gRPC port of the first node; each node uses three ports, and the next node's are 10 higher
    #[arg(long, value_name = "PORT", default_value_t = 7600)]
    base_port: u16,
    /// IP address for clients and browsers, without TLS; 0.0.0.0 in a container [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<IpAddr>,
    /// Stop after the test; exit with 1 if a login has failed
    #[arg(long)]
    once: bool,
}

pub(in crate::cli) async fn run(options: DevOptions) -> anyhow::Result<ExitCode> {
    // Before the nodes start, so that a signal always stops them in order.
    let mut signals = StopSignals::new([SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()])?;
    let mut layout = Layout::new(&options.data_dir, options.nodes, options.base_port)?;
    if let Some(ip) = options.listen {
        layout.nodes.iter_mut().try_for_each(|node| node.listen_on(ip))?;
    }
    let stored = DevState::read(&layout.folder)?;
    if let Some(state) = &stored {
        layout.require_same_nodes(&state.nodes)?;
    }
    // If the ports are in use, another `dev` may run in this folder, whose files must not change.
    layout.require_free_ports()?;
    DevState::set_ready(&layout.folder, false)?;
    layout.write(stored.is_some())?;
    let program = std::env::current_exe().context("cannot find this program")?;
    let folder = layout.folder.display();
    note(&format!("Starting {} nodes in {folder}", options.nodes));
    let mut processes = Processes::start(&mut layout.nodes, &program)?;
    let mut passed = false;
    let run = async {
        passed = tokio::select! {
            passed = start_cluster(&layout, stored) => passed?,
            message = processes.next_exit() => bail!(message),
        };
        if options.once {
            return Ok(());
        }
        note("Running. Press Ctrl-C to stop.");
        while !processes.is_empty() {
            note(&processes.next_exit().await);
        }
        bail!("all nodes have stopped")
    };
    let result = tokio::select! {
        result = run => result,
        () = signals.receive() => Ok(()),
    };
    note("Stopping the nodes");
    processes.stop().await;
    // After `--once`, scripts still read the file.
    if !options.once || result.is_err() {
        DevState::set_ready(&layout.folder, false)?;
    }
    result.map(|()| exit_code(passed))
}

/// Brings up the cluster and tests logins. Returns whether the results are as expected.
async fn start_cluster(layout: &Layout, stored: Option<DevState>) -> anyhow::Result<bool> {
    let mut state = match stored {
        Some(state) => state,
        None => DevState {
            nodes: Vec::new(),
            admin_api_key: layout.create_secrets()?,
            setup_token: String::new(),
            dashboard_url: String::new(),
            demo_password: uuid::Uuid::new_v4().simple().to_string(),
        },
    };
    state.nodes.clone_from(&layout.nodes);
    // At once, so that the next start knows the nodes of this cluster.
    state.write(&layout.folder)?;
    setup::wait_until_ready(layout, &state.admin_api_key).await?;
    let first = layout.nodes.first().context("there is no node")?;
    let client = setup::connect(first, &state.admin_api_key).await?;

    let created = setup::create_setup_token(&client).await?;
    (state.setup_token, state.dashboard_url) = (created.setup_token, created.dashboard_url);
    state.write(&layout.folder)?;
    let revision = setup::create_demo_user(&client, &state.demo_password).await?;
    let (results, passed) = setup::test_logins(&state, revision).await;
    DevState::set_ready(&layout.folder, true)?;
    let program = std::env::args().next().unwrap_or_else(|| "portcullis".to_owned());
    print(&format!("{results}\n\n{}", next_steps(layout, &state, &program)))?;
    if !passed {
        note("A login had an unexpected result: see the table.");
    }
    Ok(passed)
}

/// Lists the demo user, the keys, and commands to try. `program` is the name with which this program was started.
fn next_steps(layout: &Layout, state: &DevState, program: &str) -> String {
    let option = |node: &DevNode| format!(" --endpoint {}", node.endpoint());
    let all: String = layout.nodes.iter().map(option).collect();
    let last = layout.nodes.last().map(option).unwrap_or_default();
    let setup = match layout.nodes.first() {
        Some(node) if !state.setup_token.is_empty() => {
            let text = setup_token::instructions(&state.setup_token, &state.dashboard_url, &node.endpoint());
            format!("\n{text}\n")
        }
        _ => String::new(),
    };
    format!(
        "\
User `{DEMO_USER}` has the password {}
Keys and addresses are in {}
{setup}
Commands to try in another terminal:
  export PORTCULLIS_API_KEY={}
  {program} status{all}
  {program} user list{all}
  {program} user import USERS.csv --type plain{all}
  {program} login --username {DEMO_USER}{last}
  {program} login --username {DEMO_USER} --explain --linearizable{last}",
        state.demo_password,
        layout.folder.join("dev.json").display(),
        state.admin_api_key
    )
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_next_steps_have_the_key_all_endpoints_and_the_setup_page() {
        let layout = Layout::new(Path::new("dev"), 2, 7600).unwrap();
        let mut state = DevState {
            nodes: vec![],
            admin_api_key: "pck_a_b".into(),
            setup_token: "pcs_c".into(),
            dashboard_url: "http://127.0.0.1:7602".into(),
            demo_password: "secret".into(),
        };
        let text = next_steps(&layout, &state, "portcullis");
        assert!(text.contains("export PORTCULLIS_API_KEY=pck_a_b\n"), "{text}");
        assert!(text.contains("status --endpoint http://127.0.0.1:7600 --endpoint http://127.0.0.1:7610\n"));
        assert!(
            text.contains("open http://127.0.0.1:7602/setup ") && text.contains("\npcs_c\n"),
            "{text}"
        );
        state.setup_token.clear();
        assert!(!next_steps(&layout, &state, "portcullis").contains("/setup"));
    }
}
