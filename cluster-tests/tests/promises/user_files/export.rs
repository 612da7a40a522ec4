//! Exports and import templates.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use cluster_tests::calls::{BUILT_IN, create_operator, export, import, reason_of, sha256_file};
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::pb::v1;
use portcullis::wire::pb::v1::UserFileFormat;
use portcullis::wire::pb::v1::import_users_header::{Format, PasswordType};
use tonic::{Code, Streaming};

/// More data than fits into the buffers of a client that does not read.
const USERS: usize = 24_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admins_export_users_and_every_import_template_is_valid() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 1).await?;
    only_admins_export_users(&cluster).await?;
    two_exports_run_at_once_and_an_abandoned_one_is_cancelled(&cluster).await?;
    every_import_template_is_valid(&cluster).await?;
    cluster.passed()
}

async fn only_admins_export_users(cluster: &Cluster) -> Result<()> {
    let created = create_operator(&cluster.client(1).await?, "editor", v1::Role::Editor).await?;
    let editor = cluster.client_with_key(1, Some(created.api_key)).await?;
    let refused = export(&editor, BUILT_IN, UserFileFormat::Csv).await;
    assert_eq!(refused.err().map(|status| status.code()), Some(Code::PermissionDenied));
    let unknown = export(&cluster.client(1).await?, "none", UserFileFormat::Csv).await;
    assert_eq!(unknown.err().map(|status| status.code()), Some(Code::NotFound));
    let (file, users) = export(&cluster.client(1).await?, "", UserFileFormat::Unspecified).await?;
    assert!(users == 0 && file.starts_with(b"user_id,"), "{file:?}");
    Ok(())
}

async fn two_exports_run_at_once_and_an_abandoned_one_is_cancelled(cluster: &Cluster) -> Result<()> {
    let mut file = "user_id,password_hash,salt\n".to_owned();
    for n in 0..USERS {
        file.push_str(&format!("{n:0400},{},x\n", "ab".repeat(32)));
    }
    let done = import(
        &cluster.patient_client(1).await?,
        sha256_file(Format::Csv),
        Bytes::from(file),
    )
    .await?;
    assert_eq!(done.created, USERS as u64, "{done:?}");
    // Separate connections, so that unread data of one does not block the others.
    let start = async || {
        let mut request = v1::ExportUsersRequest::default();
        request.set_format(UserFileFormat::Ndjson);
        let client = cluster.client(1).await?;
        let mut pieces: Streaming<_> = client.users().export(request).await?.into_inner();
        let first = pieces.message().await?.context("the export is empty")?;
        assert!(first.data.len() <= 256 << 10);
        anyhow::Ok((client, pieces))
    };
    let (first, _second) = (start().await?, start().await?);
    let third = start().await.err().context("a third export was accepted")?;
    let status = third.downcast::<tonic::Status>()?;
    assert_eq!(
        (status.code(), reason_of(&status).as_str()),
        (Code::ResourceExhausted, "OVERLOADED")
    );
    drop(first);
    let mut third = wait_for("the abandoned export to end", async || Ok(Some(start().await?))).await?;
    let mut users = 0;
    while let Some(piece) = third.1.message().await? {
        users = piece.users;
    }
    assert_eq!(users, USERS as u64);
    Ok(())
}

async fn every_import_template_is_valid(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1).await?;
    for passwords in [PasswordType::Plain, PasswordType::Hash] {
        for (file_format, format) in [
            (UserFileFormat::Csv, Format::Csv),
            (UserFileFormat::Json, Format::Json),
            (UserFileFormat::Ndjson, Format::Ndjson),
        ] {
            let mut request = v1::GetImportTemplateRequest::default();
            request.set_format(file_format);
            request.set_password_type(passwords);
            let template = client.users().get_import_template(request).await?.into_inner();
            let mut header = v1::ImportUsersHeader::default();
            header.set_format(format);
            header.set_password_type(passwords);
            let done = import(&client, header, template.data).await?;
            assert_eq!((done.total, done.failed), (2, 0), "{}: {done:?}", template.file_name);
        }
    }
    Ok(())
}
