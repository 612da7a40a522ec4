//! The background tasks of a node. Consensus, the cluster, the ports and each backend start their own.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::Reconciler;
use portcullis_cluster::Cluster;
use portcullis_model::tasks::supervise;
use portcullis_server::adapters::NatsCallout;
use portcullis_server::admin::{
    AdminServices, AuditService, CentreService, DenialService, NodeService, OperatorService,
};
use portcullis_server::audit::AuditLog;
use portcullis_server::login::{LoginCaches, LoginService};
use portcullis_server::replication::FollowerService;
use portcullis_server::upkeep::{Bootstrapper, RehashWorker, keep_removing_expired_bans};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::local_node::LocalNode;
use super::{control, format, missing_secrets};
use crate::config::Settings;

/// Starts the tasks. They end when the returned set is dropped.
pub(super) fn start(
    settings: &Settings,
    admin: &AdminServices,
    login: &Arc<LoginService>,
    local: &Arc<LocalNode>,
    rehash: RehashWorker,
    nats: Option<NatsCallout>,
) -> JoinSet<()> {
    let mut set = JoinSet::new();
    let cluster = &login.cluster;
    let reconciler = &login.authenticators;
    let changes = || login.store.watch_authenticators();

    let state = (reconciler.clone(), changes());
    set.spawn(supervise("authenticators", state, |(reconciler, changes)| {
        reconciler.run(changes)
    }));
    set.spawn(supervise("reopen", reconciler.clone(), Reconciler::reopen_periodically));
    let state = (local.clone(), settings.backends.secrets_dir(&settings.node.data_dir));
    set.spawn(supervise("missing-secrets", state, |(local, folder)| {
        missing_secrets::keep_checking(local, folder.into())
    }));
    let state = (reconciler.clone(), cluster.watch_ready(), changes());
    set.spawn(supervise("backend-files", state, |(reconciler, ready, changes)| {
        reconciler.remove_old_files(ready, changes)
    }));
    let state = (login.caches.clone(), cluster.clone(), login.store.clone());
    set.spawn(supervise("cache-copies", state, |(caches, cluster, store)| {
        caches.keep_copying(cluster, store)
    }));
    let state = (login.caches.clone(), login.store.clone());
    set.spawn(supervise("saved-logins", state, |(caches, store)| {
        caches.keep_saving(store)
    }));
    set.spawn(supervise(
        "login-table",
        login.caches.clone(),
        LoginCaches::keep_tidying,
    ));
    set.spawn(supervise(
        "clock-jumps",
        login.clone(),
        LoginService::keep_announcing_clock_jumps,
    ));
    if let Some(callout) = nats {
        set.spawn(supervise("nats", Arc::new(callout), NatsCallout::run));
    }

    set.spawn(supervise(
        "first-admin",
        admin.nodes.clone(),
        NodeService::found_cluster,
    ));
    set.spawn(supervise("audit-files", local.audit.clone(), AuditLog::keep_writing));
    set.spawn(supervise(
        "audit-checkpoints",
        admin.audit.clone(),
        AuditService::audit_other_nodes,
    ));
    set.spawn(supervise(
        "key-use",
        admin.operators.clone(),
        OperatorService::keep_recording_key_use,
    ));
    set.spawn(supervise(
        "denials",
        admin.denials.clone(),
        DenialService::keep_collecting_denials,
    ));
    set.spawn(supervise(
        "expired-bans",
        admin.context.clone(),
        keep_removing_expired_bans,
    ));
    let login_interval = Duration::from_secs(settings.admin.last_login_interval_s.get().into());
    set.spawn(supervise(
        "waiting-sites",
        admin.centre.clone(),
        CentreService::keep_waking_sites,
    ));
    let state = (admin.centre.clone(), settings.node.data_dir.clone());
    set.spawn(supervise("site-contacts", state, |(centre, folder)| {
        centre.keep_site_contacts(folder)
    }));
    let state = (
        Arc::new(FollowerService::new(admin)),
        settings.site.clone(),
        login_interval,
    );
    set.spawn(supervise("centre", state, |(follower, site, interval)| {
        follower.keep_following(site, interval)
    }));
    let state = (login.clone(), login_interval);
    set.spawn(supervise("last-logins", state, |(login, interval)| {
        login.keep_recording_logins(interval)
    }));
    set.spawn(supervise("own-member", cluster.clone(), Cluster::maintain_membership));
    let state = (settings.node.data_dir.clone(), login.store.clone());
    set.spawn(supervise("format-file", state, |(folder, store)| {
        format::keep_marking(folder, store)
    }));
    let state = (
        settings.node.data_dir.clone(),
        admin.nodes.clone(),
        admin.own_copy.clone(),
    );
    set.spawn(supervise("control-socket", state, |(folder, nodes, own_copy)| {
        control::serve(folder, nodes, own_copy)
    }));
    let state = (
        Arc::new(Mutex::new(rehash)),
        admin.context.clone(),
        Arc::clone(&login.caches.passwords),
    );
    set.spawn(supervise("rehash", state, |(worker, context, passwords)| async move {
        worker.lock().await.run(&context, &passwords).await
    }));
    let state = (
        admin.clone(),
        settings.admin.bootstrap_dir(&settings.node.data_dir),
        changes(),
    );
    set.spawn(supervise("bootstrap", state, |(admin, folder, changes)| {
        Bootstrapper::new(&admin, folder).run(changes)
    }));
    set
}
