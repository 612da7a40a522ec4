//! Starts the servers on the open ports of a node.

use std::sync::Arc;

use portcullis_cluster::net::{Connections, Port, Serving};
use portcullis_dashboard::AppState;
use portcullis_server::adapters::Adapters;
use portcullis_server::admin::AdminServices;
use portcullis_server::api::{GuardedServices, PublicParts};
use portcullis_server::{api, telemetry};
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use super::listeners::Listeners;
use super::{Node, NodeError, start_error};
use crate::config::Settings;

impl Node {
    pub(super) fn start_servers(
        &mut self,
        settings: &Settings,
        listeners: Listeners,
        connections: Connections,
        admin: AdminServices,
    ) -> Result<(), NodeError> {
        let pages = AppState::new(
            admin.clone(),
            self.login.clock.clone(),
            self.shutdown.clone(),
            settings.dashboard.clone(),
        );
        let peer = self.peer_server(listeners.peer, connections.clone())?;

        if let Some(listener) = listeners.adapters {
            let server = Adapters::port(
                &settings.adapters,
                listener,
                admin.operators.clone(),
                self.login.clone(),
            )
            .serve(connections.clone(), self.shutdown.clone())
            .map_err(start_error("cannot use `adapters.tls`"))?;
            self.servers
                .spawn(async move { server.await.map_err(|error| format!("adapters: {error}")) });
        }

        let parts = PublicParts {
            admin: admin.clone(),
            login: self.login.clone(),
            shutdown: self.shutdown.clone(),
        };
        let (public, services) = api::public_server(&settings.api, listeners.api, connections.clone(), parts)
            .map_err(start_error("cannot serve clients"))?;
        // The peers are served first, so that a node that answers clients can also be added to a cluster.
        for (server, runtime) in [(peer, self.raft.runtime()), (public, &Handle::current())] {
            let serve = async move { server.await.map_err(|error| error.to_string()) };
            self.servers.spawn_on(serve, runtime);
        }

        if let Some(listener) = listeners.http {
            let server = self.http_server(settings, listener, connections, services, pages, &admin)?;
            self.servers
                .spawn(async move { server.await.map_err(|error| format!("HTTP: {error}")) });
        }
        Ok(())
    }

    /// The server for the peers belongs to the threads of Raft, so that busy API threads do not delay heartbeats.
    fn peer_server(&self, listener: TcpListener, connections: Connections) -> Result<Serving, NodeError> {
        let _on_raft = self.raft.runtime().enter();
        let listener = listener
            .into_std()
            .and_then(TcpListener::from_std)
            .map_err(start_error("cannot listen for peers"))?;
        portcullis_cluster::peer_server(listener, connections, self.cluster.clone(), self.shutdown.clone())
            .map_err(start_error("cannot serve the peers"))
    }

    fn http_server(
        &self,
        settings: &Settings,
        listener: TcpListener,
        connections: Connections,
        services: GuardedServices,
        pages: AppState,
        admin: &AdminServices,
    ) -> Result<Serving, NodeError> {
        let monitoring = telemetry::routes(self.metric_sources(connections.clone(), &services, admin));
        let mut routes = monitoring.clone();

        // JSON must be no way around the client certificates that the gRPC port demands.
        let skips_certificates =
            !settings.api.tls.ca.as_os_str().is_empty() && settings.http.tls.ca.as_os_str().is_empty();
        if settings.api.json && !skips_certificates {
            let json = portcullis_gateway::routes(&settings.api, services).map_err(start_error("cannot serve JSON"))?;
            routes = routes.merge(json);
        }
        if settings.dashboard.enabled {
            routes = routes.merge(portcullis_dashboard::routes(pages));
        }

        let mut http = settings.http.clone();
        http.hosts.extend(settings.dashboard.host());
        Port::http(&http, listener, routes, monitoring)
            .serve(connections, self.shutdown.clone())
            .map_err(start_error("cannot use `http.tls`"))
    }

    fn metric_sources(
        &self,
        connections: Connections,
        services: &GuardedServices,
        admin: &AdminServices,
    ) -> telemetry::Sources {
        let own_copy = admin.own_copy.clone();
        let login = &self.login;
        let caches = login.caches.clone();
        let sites = admin.sites.clone();
        telemetry::Sources {
            cluster: self.cluster.clone(),
            logins: login.metrics.clone(),
            store: self.store.clone(),
            authorizations: login.authorizations.clone(),
            calls: services.calls(),
            refused_keys: login.log.refused_keys.clone(),
            undecided: login.log.undecided.clone(),
            readmissions: login.log.readmissions.clone(),
            remembered: Arc::new(move || caches.counts()),
            guesses: login.caches.guesses.clone(),
            sites: Arc::new(move || sites.site_samples()),
            readiness: Arc::new(move || own_copy.readiness()),
            authenticators: login.authenticators.clone(),
            connections,
            clock: login.clock.clone(),
        }
    }
}
