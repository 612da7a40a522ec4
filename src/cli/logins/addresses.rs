//! `portcullis address`

use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use portcullis_client::pb::v1::{
    ClusterSettings, GetSettingsRequest, LimitedAddress, ListLimitedAddressesRequest, Networks, UnlockAddressRequest,
    UpdateSettingsRequest,
};
use portcullis_model::auth::{network_name, parse_network};

use crate::cli::options::GlobalOptions;
use crate::cli::terminal::output::{Column, list, time, warn};

const COLUMNS: &[Column<LimitedAddress>] = &[
    ("ADDRESS", |limited| limited.address.clone()),
    ("LAST LIMITED", |limited| time(limited.last_limited_at.as_ref())),
    ("NEW CLIENTS", |limited| match &limited.until {
        Some(end) => format!("wait until {}", time(Some(end))),
        None => "can log in now".to_owned(),
    }),
];

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AddressCommand {
    /// List the addresses that wrong passwords have limited in the last 10 minutes
    List,
    /// Forget the wrong passwords of an address, so that its new clients can log in
    Unlock {
        /// IP address, or a /64 of IPv6
        address: String,
    },
    /// Turn the limit off for the addresses of a network; the limits of names stay
    #[command(after_help = "Example:\n  portcullis address exempt 10.20.0.0/16")]
    Exempt {
        /// IP address, or a network such as 10.0.0.0/8
        network: String,
        /// End the exemption
        #[arg(long)]
        remove: bool,
    },
}

pub(in crate::cli) async fn run(command: AddressCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        AddressCommand::List => list_limited(global).await?,
        AddressCommand::Unlock { address } => unlock(address, global).await?,
        AddressCommand::Exempt { network, remove } => set_exempt(&network, !remove, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn list_limited(global: &GlobalOptions) -> anyhow::Result<()> {
    let mut denials = global.connect().await?.denials();
    let found = denials.list_limited_addresses(ListLimitedAddressesRequest {}).await?;
    global.show(found.get_ref(), |found| {
        if found.addresses.is_empty() {
            return "No address has been limited in the last 10 minutes".to_owned();
        }
        list(COLUMNS, &found.addresses)
    })
}

async fn unlock(address: String, global: &GlobalOptions) -> anyhow::Result<()> {
    let mut denials = global.connect().await?.denials();
    let unlocked = denials
        .unlock_address(UnlockAddressRequest { address })
        .await?
        .into_inner();
    warn(&unlocked.warnings);
    global.show(&unlocked, |unlocked| {
        if unlocked.was_limited {
            format!("Unlocked {}", unlocked.address)
        } else {
            format!("{} was not limited. See `portcullis address list`.", unlocked.address)
        }
    })
}

async fn set_exempt(network: &str, is_exempt: bool, global: &GlobalOptions) -> anyhow::Result<()> {
    let parsed = parse_network(network)
        .with_context(|| format!("`{network}` is neither an IP address nor a network such as 10.0.0.0/8."))?;
    let network = network_name(parsed);
    let mut nodes = global.connect().await?.nodes();
    let old = nodes.get_settings(GetSettingsRequest {}).await?.into_inner();
    ensure!(
        old.exempt_networks.is_some(),
        "this node is too old for exempt networks. Upgrade it."
    );
    let mut networks = exempt_networks(&old);
    if is_exempt {
        networks.push(network);
    } else {
        ensure!(
            networks.contains(&network),
            "{network} is not in `exempt_networks`. `portcullis settings get` shows the list."
        );
        networks.retain(|other| *other != network);
    }
    let request = UpdateSettingsRequest {
        settings: Some(ClusterSettings {
            exempt_networks: Some(Networks { networks }),
            ..ClusterSettings::default()
        }),
        update_mask: Vec::new(),
        if_revision: old.revision,
        request_id: global.request_id(),
    };
    let new = nodes.update_settings(request).await?.into_inner();
    warn(&new.warnings);
    global.show(&new, |new| match exempt_networks(new).as_slice() {
        [] => "No network is exempt".to_owned(),
        networks => format!("Exempt networks: {}", networks.join(", ")),
    })
}

fn exempt_networks(settings: &ClusterSettings) -> Vec<String> {
    settings.exempt_networks.clone().unwrap_or_default().networks
}
