//! Mosquitto with our plugin.

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_scram_with_user, set_rules};
use cluster_tests::servers::find;
use tokio::process::Command;

use super::mqtt::{Subscriber, check_broker, publish};
use super::setup::{ADA, AdapterTest, ROOT, SUPERUSER, output_of, python_program};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_checks_passwords_scram_and_topics() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let (broker, stopped_node, source) = (
        test.ports.take()?,
        test.ports.take()?,
        format!("{ROOT}/deploy/mosquitto"),
    );
    let mut build = Command::new(find("make", "make")?);
    build.args([
        "-B",
        "-f",
        &format!("{source}/Makefile"),
        &format!("VPATH={source}"),
        "CFLAGS=-Wall -Wextra -Werror",
    ]);
    output_of(build.current_dir(&test.folder)).await?;
    let lines = test
        .lines("Mosquitto", 1)
        .replace("/usr/local/lib/mosquitto", ".")
        .replace("url ", &format!("url http://{stopped_node} "));
    let options = "plugin_opt_timeout_ms 5000\nplugin_opt_cache_ms 600000\n";
    test.write(
        "mosquitto.conf",
        &format!("user root\nlistener {} 127.0.0.1\n{lines}{options}", broker.port()),
    )?;
    let _mosquitto = test
        .serve(find("mosquitto", "mosquitto")?, &["-c", "mosquitto.conf"], broker)
        .await?;
    check_broker(broker).await?;

    let client = test.cluster.client(1).await?;
    create_scram_with_user(&client, "sam", "pencil").await?;
    // Reason codes of CONNACK and PUBACK: 0 success, 16 no subscribers, 135 not authorized.
    for (password, expected) in [("pencil", "0 16 16 135 135"), ("wrong", "135")] {
        let mut scram = Command::new(python_program("python")?);
        scram.arg(format!("{ROOT}/cluster-tests/data/mqtt_scram.py")).args([
            &broker.port().to_string(),
            "sam",
            password,
        ]);
        assert_eq!(
            output_of(scram.args(["devices/sam", "devices/sam", "devices/bob", "devices/bob"])).await?,
            expected
        );
    }

    // A new rule also stops the messages of an existing subscription.
    let mut subscriber = Subscriber::start(broker, ADA, "devices/ada/#")
        .await?
        .context("cannot subscribe")?;
    set_rules(&client, "", &["allow all devices/ada/open"]).await?;
    publish(broker, SUPERUSER, "devices/ada/closed").await?;
    publish(broker, SUPERUSER, "devices/ada/open").await?;
    assert_eq!(subscriber.next_topic().await?, "devices/ada/open");

    // The broker does not wait forever for a node that hangs.
    test.cluster.node(1)?.pause()?;
    assert!(!publish(broker, ADA, "other").await?);
    test.stop_nodes().await?;
    test.passed()
}
