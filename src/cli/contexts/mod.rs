//! Saved connections, and the choice of the cluster for a command.

mod command;
mod file;
mod target;

pub(super) use self::command::{ContextCommand, run};
pub(super) use self::file::{ClusterContext, Contexts, config_folder, create_private_folder};
pub(super) use self::target::{DEFAULT_ENDPOINT, EndpointOrigin, TargetCluster, overriding_variables};
