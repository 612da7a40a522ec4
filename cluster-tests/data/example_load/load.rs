//! For each line of input, makes that many concurrent logins with the Rust example, and prints how many have failed.

#[path = "../../../examples/rust/src/cluster.rs"]
mod cluster;

use std::error::Error;

use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

use self::cluster::Cluster;
use self::v1::login_client::LoginClient;
use self::v1::{AuthenticateRequest, Decision};

#[allow(
    unreachable_pub,
    clippy::all,
    clippy::wildcard_imports,
    reason = "this code is generated"
)]
mod v1 {
    tonic::include_proto!("portcullis.v1");
}

async fn is_allowed(cluster: &Cluster) -> bool {
    let request = AuthenticateRequest {
        username: "meter-001".to_owned(),
        password: Some("secret-001".into()),
        ..Default::default()
    };
    let login = cluster.call(request, async |node, request| {
        LoginClient::new(node).authenticate(request).await
    });
    match login.await {
        Ok(login) if login.decision() == Decision::Allow => return true,
        Ok(login) => eprintln!("denied: {}", login.reason().as_str_name()),
        Err(status) => eprintln!("failed: {status}"),
    }
    false
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::from_environment()?;
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let calls: usize = line.parse()?;
        let results = join_all((0..calls).map(|_| is_allowed(&cluster))).await;
        println!("{}", results.iter().filter(|is_allowed| !**is_allowed).count());
    }
    Ok(())
}
