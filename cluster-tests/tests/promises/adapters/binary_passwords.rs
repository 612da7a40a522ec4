//! MQTT passwords that are not UTF-8.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use anyhow::Result;
use cluster_tests::servers::Mosquitto;
use tokio::process::Command;

use super::setup::{AdapterTest, output_of, run};
use crate::command_line::shell::Shell;

const PASSWORD: &[u8] = b"gr\xfc\xdf \"\\\x01\xff";
const OTHER_PASSWORD: &[u8] = b"gr\xf6\xdf \"\\\x01\xff";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_that_is_not_utf_8_works_through_the_mosquitto_plugin() -> Result<()> {
    let test = AdapterTest::start().await?;
    let file = test.folder.path().join("passwords");
    let mut write_file = Command::new("mosquitto_passwd");
    write_file.args(["-c", "-b"]).arg(&file).arg("gauge");
    output_of(write_file.arg(OsStr::from_bytes(PASSWORD))).await?;
    let shell = Shell::new(&test.cluster, 1)?;
    shell.text(&format!("user import {}", file.display())).await?;

    let url = format!("url {}", test.url(""));
    let key = format!("api_key {}", test.key);
    let broker = Mosquitto::with_plugin(&[&url, &key, "timeout_ms 20000"]).await?;
    let port = broker.address().port().to_string();
    for password in [PASSWORD, OTHER_PASSWORD, PASSWORD] {
        let mut publish = Command::new("mosquitto_pub");
        publish.args([
            "-h",
            "127.0.0.1",
            "-p",
            &port,
            "-u",
            "gauge",
            "-t",
            "devices/gauge",
            "-n",
            "-P",
        ]);
        let output = run(publish.arg(OsStr::from_bytes(password))).await?;
        assert_eq!(output.status.success(), password == PASSWORD, "{output:?}");
    }
    test.passed()
}
