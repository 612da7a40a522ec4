//! What operators see of a cluster: status, findings, metrics and traces.

pub(crate) mod cluster_status;
pub(crate) mod doctor;
pub(crate) mod monitoring;
pub(crate) mod traces;
