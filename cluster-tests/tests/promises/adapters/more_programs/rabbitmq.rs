//! Starts RabbitMQ with the lines of the manual.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use cluster_tests::servers::{ServerProcess, find};

use crate::adapters::setup::AdapterTest;

pub(super) struct RabbitMq {
    pub(super) amqp: SocketAddr,
    pub(super) mqtt: SocketAddr,
    pub(super) stomp: SocketAddr,
    pub(super) management: SocketAddr,
    /// The arguments of `env` that have started the server.
    pub(super) command: String,
    _processes: [ServerProcess; 2],
}

impl RabbitMq {
    /// The Erlang that the server needs is in the folder of `port_mapper`. `settings` are further lines of `rabbitmq.conf`.
    pub(super) async fn start(
        test: &mut AdapterTest,
        server: &Path,
        port_mapper: PathBuf,
        settings: &str,
    ) -> Result<Self> {
        let [amqp, mqtt, stomp, epmd, erlang, management] = [(); 6].map(|()| test.ports.take().unwrap());
        let listeners = format!(
            "listeners.tcp.1 = {amqp}\nmqtt.listeners.tcp.1 = {mqtt}\nstomp.listeners.tcp.1 = {stomp}\n\
             distribution.listener.interface = 127.0.0.1\n{settings}"
        );
        let api = format!(
            "management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {}\n",
            management.port()
        );
        test.write(
            "rabbitmq.conf",
            &(listeners + api.as_str() + test.lines("RabbitMQ", 0).as_str()),
        )?;
        test.write(
            "plugins",
            "[rabbitmq_auth_backend_http, rabbitmq_mqtt, rabbitmq_stomp, rabbitmq_management].",
        )?;
        // Otherwise Erlang starts a daemon that outlives the test.
        let port = epmd.port().to_string();
        let erlang = erlang.port();
        let folder = test.folder.path().display();
        let programs = port_mapper.parent().context("no folder")?.display();
        let command = format!(
            "PATH={programs}:/usr/bin:/bin ERL_EPMD_PORT={port} RABBITMQ_DIST_PORT={erlang} RABBITMQ_NODENAME=test@localhost \
             RABBITMQ_LOGS=- RABBITMQ_LOG_BASE={folder} RABBITMQ_MNESIA_BASE={folder}/data \
             RABBITMQ_CONFIG_FILE={folder}/rabbitmq.conf RABBITMQ_ENABLED_PLUGINS_FILE={folder}/plugins {}",
            server.display()
        );
        let mapper = test
            .serve(port_mapper, &["-address", "127.0.0.1", "-port", &port], epmd)
            .await?;
        let broker = test
            .serve(find("env", "coreutils")?, &command.split(' ').collect::<Vec<_>>(), amqp)
            .await?;
        Ok(Self {
            amqp,
            mqtt,
            stomp,
            management,
            command,
            _processes: [broker, mapper],
        })
    }
}
