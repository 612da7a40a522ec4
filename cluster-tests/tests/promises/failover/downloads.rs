//! An export restarts at another node if the first one stops responding.

use std::fs;

use anyhow::Result;
use cluster_tests::calls::{import, sha256_file};
use cluster_tests::command_line::run;
use cluster_tests::line::{Line, NetworkPath};
use cluster_tests::proxy::{Fault, Proxy};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1::import_users_header::Format;

const USERS: usize = 6000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_begins_again_at_the_next_endpoint() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    let mut rows = "user_id,password_hash,salt\n".to_owned();
    rows.extend((0..USERS).map(|number| format!("meter-{number},{number:064},salt\n")));
    import(&cluster.patient_client(1).await?, sha256_file(Format::Csv), rows.into()).await?;
    let direct = cluster.node(1)?.api;
    let proxy = Proxy::open(direct).await?;
    // `Fault::Slow` would queue the whole file, and deliver it during the silence.
    let replies = NetworkPath {
        lines: vec![Line::new(60_000)],
        ..NetworkPath::default()
    };
    proxy.set_paths(NetworkPath::default(), replies);

    let folder = tempfile::tempdir()?;
    let file = folder.path().join("users.csv").display().to_string();
    let endpoints = format!("http://{},http://{direct}", proxy.address());
    let variables = [
        ("PORTCULLIS_ENDPOINT", &*endpoints),
        ("PORTCULLIS_API_KEY", cluster.api_key()),
    ];
    let arguments = ["user", "export", "-o", &file];
    let silence = wait_for("a part of the file", async || {
        let mut files = fs::read_dir(folder.path())?.flatten();
        let has_begun = files.any(|file| file.metadata().is_ok_and(|file| file.len() > 0));
        Ok(has_begun.then(|| proxy.set(Fault::Silence)))
    });
    let (output, ()) = tokio::try_join!(run(&cluster, &arguments, &variables, ""), silence)?;
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("beginning again"),
        "{output:?}"
    );
    assert_eq!(fs::read_to_string(file)?.matches("meter-").count(), USERS);
    cluster.passed()
}
