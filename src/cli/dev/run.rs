//! Starts the cluster, runs it until a signal comes, and stops it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::Args;
use portcullis_client::pb::v1::{Finding, GetCopyRequest};
use portcullis_server::admin::copy_finding;
use tokio::signal::unix::SignalKind;

use super::discovery::{Announcement, DEFAULT_FOLDER, require_stopped};
use super::files::{DevLayout, DevNode, DevState};
use super::processes::Processes;
use super::setup;
use super::setup::{DEMO_USER, LoginTests};
use crate::cli::contexts::{Contexts, overriding_variables};
use crate::cli::operators::setup_token::setup_link;
use crate::cli::terminal::output::{count, exit_code, note, print};
use crate::node::StopSignals;

#[derive(Args, Debug)]
#[command(after_help = "\
The command creates a user, tests a login on each node and prints how to continue. While it runs, your other commands find it without any option, unless a context is current. \
Start it again with the same folder to continue with the same data. Node n reads its `bootstrap_file` from DIR/node-n/data/bootstrap.

Examples:
  portcullis dev
  portcullis dev --nodes 1 --data-dir /tmp/portcullis")]
pub(in crate::cli) struct DevOptions {
    /// Number of nodes
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Folder for the data of all nodes
    #[arg(long, alias = "dir", value_name = "DIR", default_value = DEFAULT_FOLDER)]
    data_dir: PathBuf,
    /// gRPC port of the first node; each node uses four ports, and the next node's are 10 higher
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
    // The handlers are installed before the nodes start, so that a signal always stops them in order.
    let mut signals = StopSignals::new([SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()])?;
    let mut layout = DevLayout::new(&options.data_dir, options.nodes, options.base_port)?;
    if let Some(ip) = options.listen {
        layout.nodes.iter_mut().try_for_each(|node| node.listen_on(ip))?;
    }
    let stored = DevState::read(&layout.folder)?;
    if let Some(state) = &stored {
        layout.require_same_nodes(&state.nodes)?;
    }
    // If the ports are in use, nodes may still run in this folder, whose files must not change.
    require_stopped(&layout.folder)?;
    layout.require_free_ports()?;

    let announcement = Announcement::new(&layout.folder)?;
    DevState::set_ready(&layout.folder, false)?;
    layout.write(stored.is_some())?;
    let program = std::env::current_exe().context("cannot find this program")?;
    let folder = layout.folder.display();
    note(&format!("Starting {} in {folder}", count(options.nodes.into(), "node")));
    // Code cannot ask whether it is optimised, but only our unoptimised profile has debug assertions.
    if cfg!(debug_assertions) {
        note("This build is unoptimised. To install or measure, build with --release.");
    }
    let mut processes = Processes::start(&mut layout.nodes, &program)?;

    let mut passed = false;
    let run = async {
        passed = tokio::select! {
            passed = start_cluster(&layout, stored, &announcement) => passed?,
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
async fn start_cluster(
    layout: &DevLayout,
    stored: Option<DevState>,
    announcement: &Announcement,
) -> anyhow::Result<bool> {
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
    // The state is written at once, so that the next start knows the nodes of this cluster.
    state.write(&layout.folder)?;
    setup::wait_until_ready(layout, &state.admin_api_key).await?;
    let first = layout.nodes.first().context("there is no node")?;
    let client = setup::connect(first, &state.admin_api_key).await?;
    setup::finalise(&client).await;

    let created = setup::create_setup_token(&client).await?;
    state.setup_token = created.setup_token;
    state.dashboard_url = created.dashboard_url;
    if state.setup_token.is_empty() {
        state.dashboard_url = first.dashboard_url();
    }
    state.write(&layout.folder)?;
    // A site cannot create the demo user, because its chain is a copy.
    if let Ok(copy) = client.sites().get_copy(GetCopyRequest {}).await {
        DevState::set_ready(&layout.folder, true)?;
        let Finding { about, found, .. } = copy_finding(copy.get_ref());
        print(&format!("{about}: {found}\n\n{}", dashboard_advice(&state)))?;
        return Ok(copy.get_ref().is_deciding);
    }
    let revision = setup::create_demo_user(&client, &state.demo_password).await?;
    let LoginTests { results, passed } = setup::test_logins(&state, revision).await;
    DevState::set_ready(&layout.folder, true)?;

    let program = std::env::args().next().unwrap_or_else(|| "portcullis".to_owned());
    let ConnectionAdvice { options, remark } = how_to_connect(layout, first, announcement);
    print(&format!(
        "{results}\n\n{}{remark}",
        next_steps(layout, &state, &program, &options)
    ))?;
    if !passed {
        note("A login had an unexpected result: see the table.");
    }
    Ok(passed)
}

struct ConnectionAdvice {
    /// The options with which commands reach this cluster.
    options: String,
    /// The lines that follow the suggested commands.
    remark: String,
}

fn how_to_connect(layout: &DevLayout, first: &DevNode, announcement: &Announcement) -> ConnectionAdvice {
    let endpoint = format!(" --endpoint {}", first.endpoint());
    let mut remark: String = overriding_variables()
        .map(|name| format!("\n{name} takes precedence over this cluster. Unset it."))
        .collect();
    if !announcement.is_linked() {
        remark += &format!("\nRun them in {}", layout.folder.display());
    }
    match Contexts::load().ok().and_then(|saved| saved.current) {
        Some(name) => ConnectionAdvice {
            options: endpoint,
            remark: format!("\nWithout --endpoint, they go to your current context `{name}`.{remark}"),
        },
        None => ConnectionAdvice {
            options: String::new(),
            remark,
        },
    }
}

fn dashboard_advice(state: &DevState) -> String {
    match (state.dashboard_url.as_str(), state.setup_token.as_str()) {
        ("", _) => "The first node has no dashboard.".to_owned(),
        (url, "") => format!("Dashboard: {url}"),
        (url, token) => format!(
            "Dashboard: {url}\nTo create its first account, open this link within 24 hours:\n{}",
            setup_link(token, url)
        ),
    }
}

/// Lists the demo user, the dashboard, and commands to try. `program` is the name with which this program was started.
fn next_steps(layout: &DevLayout, state: &DevState, program: &str, options: &str) -> String {
    let dashboard = dashboard_advice(state);
    format!(
        "\
User `{DEMO_USER}` has the password {}
Keys and addresses are in {}

{dashboard}

Commands to try in another terminal:
  {program} status{options}
  {program} login --username {DEMO_USER}{options}
  {program} user create ann{options}
  {program} user import USERS.csv{options}",
        state.demo_password,
        layout.folder.join("dev.json").display(),
    )
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_next_steps_name_the_dashboard_also_when_it_has_an_account() {
        let layout = DevLayout::new(Path::new("dev"), 2, 7600).unwrap();
        let mut state = DevState {
            nodes: vec![],
            admin_api_key: "pck_a_b".into(),
            setup_token: "pcs_c".into(),
            dashboard_url: "http://127.0.0.1:7602".into(),
            demo_password: "secret".into(),
        };
        let text = next_steps(&layout, &state, "portcullis", "");
        assert!(text.contains("\nhttp://127.0.0.1:7602/setup#token=pcs_c\n"), "{text}");
        state.setup_token.clear();
        let text = next_steps(&layout, &state, "portcullis", "");
        assert!(
            text.contains("Dashboard: http://127.0.0.1:7602\n") && !text.contains("/setup"),
            "{text}"
        );
    }
}
