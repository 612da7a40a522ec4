//! A centre that sends nonsense, and a site that asks for more than its own. The centre is a relay that changes real pages.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::message;
use portcullis::wire::Client;
use portcullis::wire::pb::v1 as pb;
use portcullis::wire::pb::v1::sites_server::{Sites, SitesServer};
use serde_json::json;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status};

use super::{CentreAndSite, DISABLED, follow, login, wait_for_login, wait_for_output, wait_for_state};

type Answer<T> = Result<Response<T>, Status>;
type PageFault = fn(&mut pb::FetchRecordsResponse);

struct ChangingRelay {
    centre: Client,
    fault: Arc<Mutex<PageFault>>,
}

#[tonic::async_trait]
impl Sites for ChangingRelay {
    async fn poll(&self, request: Request<pb::PollSiteRequest>) -> Answer<pb::PollSiteResponse> {
        let mut request = request.into_inner();
        request.wait_ms = request.wait_ms.min(1000);
        Ok(self.centre.sites().poll(request).await?.into_inner().into())
    }

    async fn fetch(&self, request: Request<pb::FetchRecordsRequest>) -> Answer<pb::FetchRecordsResponse> {
        let mut page = self.centre.sites().fetch(request.into_inner()).await?.into_inner();
        self.fault.lock().unwrap()(&mut page);
        Ok(page.into())
    }

    async fn fetch_changes(&self, request: Request<pb::FetchChangesRequest>) -> Answer<pb::FetchChangesResponse> {
        let mut changes = self
            .centre
            .sites()
            .fetch_changes(request.into_inner())
            .await?
            .into_inner();
        self.fault.lock().unwrap()(changes.page.get_or_insert_default());
        Ok(changes.into())
    }

    async fn forget_machine(&self, _: Request<pb::ForgetMachineRequest>) -> Answer<pb::ForgetMachineResponse> {
        Err(Status::unimplemented(""))
    }

    async fn list(&self, _: Request<pb::ListSitesRequest>) -> Answer<pb::ListSitesResponse> {
        Err(Status::unimplemented(""))
    }

    async fn get(&self, _: Request<pb::GetSiteRequest>) -> Answer<pb::Site> {
        Err(Status::unimplemented(""))
    }

    async fn create(&self, _: Request<pb::CreateSiteRequest>) -> Answer<pb::SiteWithToken> {
        Err(Status::unimplemented(""))
    }

    async fn update(&self, _: Request<pb::UpdateSiteRequest>) -> Answer<pb::Site> {
        Err(Status::unimplemented(""))
    }

    async fn rotate(&self, _: Request<pb::RotateSiteRequest>) -> Answer<pb::SiteWithToken> {
        Err(Status::unimplemented(""))
    }

    async fn delete(&self, _: Request<pb::DeleteSiteRequest>) -> Answer<pb::DeleteSiteResponse> {
        Err(Status::unimplemented(""))
    }

    async fn accept_restore(&self, _: Request<pb::AcceptRestoreRequest>) -> Answer<pb::AcceptRestoreResponse> {
        Err(Status::unimplemented(""))
    }

    async fn follow(&self, _: Request<pb::FollowRequest>) -> Answer<pb::SiteCopy> {
        Err(Status::unimplemented(""))
    }

    async fn unfollow(&self, _: Request<pb::UnfollowRequest>) -> Answer<pb::UnfollowResponse> {
        Err(Status::unimplemented(""))
    }

    async fn get_copy(&self, _: Request<pb::GetCopyRequest>) -> Answer<pb::SiteCopy> {
        Err(Status::unimplemented(""))
    }

    async fn report_logins(&self, _: Request<pb::ReportLoginsRequest>) -> Answer<pb::ReportLoginsResponse> {
        Err(Status::unimplemented(""))
    }
}

/// As a later release would add a field.
fn lengthen_records(page: &mut pb::FetchRecordsResponse) {
    for record in page.ranges.iter_mut().flat_map(|range| &mut range.records) {
        *record = [record, &b"\x01"[..]].concat().into();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_answer_is_named_and_leaves_the_last_copy_in_force() -> Result<()> {
    let pair = CentreAndSite::prepare("").await?;
    let CentreAndSite { at_centre, at_site, .. } = &pair;
    let fault = Arc::new(Mutex::new((|_| {}) as PageFault));
    let relay = ChangingRelay {
        centre: pair.centre.client_with_key(1, Some(pair.token.clone())).await?,
        fault: Arc::clone(&fault),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let server = tonic::transport::Server::builder().add_service(SitesServer::new(relay));
    let serving = tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    follow(at_site, &[url], &pair.token).await?;
    wait_for_login(at_site, "ada", "ALLOW").await?;

    *fault.lock().unwrap() = lengthen_records;
    at_centre.text("user create eve --password-stdin <<< pw").await?;
    wait_for_output(at_site, "status", "upgrade this site").await?;
    wait_for_state(at_centre, "FAILING").await?;
    wait_for_output(at_centre, "user list --unused-for 1d", "1 site has reported no logins").await?;
    wait_for_output(at_centre, "site get plant-7", "this release does not know").await?;

    // A site that takes no update still takes a revocation.
    at_centre.text("user disable bob").await?;
    wait_for_login(at_site, "bob", DISABLED).await?;
    assert_ne!(login(at_site, "eve").await?, "ALLOW");
    let faults: [(PageFault, &str); 4] = [
        (|page| page.ranges.extend(page.ranges.clone()), "its ranges overlap"),
        (|page| page.ranges.clear(), "do not lead to its digest"),
        (|page| page.scope = None, "no state that this release knows"),
        (|page| page.scope.get_or_insert_default().revision = 1, "an older state"),
    ];
    for (number, (change, message)) in faults.into_iter().enumerate() {
        *fault.lock().unwrap() = change;
        at_centre.text(&format!("ban add --username thief-{number}")).await?;
        wait_for_output(at_site, "status", message).await?;
        assert_eq!(login(at_site, "ada").await?, "ALLOW");
    }
    *fault.lock().unwrap() = |_| {};
    wait_for_login(at_site, "eve", "ALLOW").await?;
    serving.abort();
    pair.passed()
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_of_a_site_can_only_read_its_scope() -> Result<()> {
    let pair = CentreAndSite::prepare("--group plant-7").await?;
    let site = pair.centre.client_with_key(1, Some(pair.token.clone())).await?;
    let denied = Code::Unauthenticated;
    assert_eq!(code(site.users().list(pb::ListUsersRequest::default()).await), denied);
    assert_eq!(code(site.sites().list(pb::ListSitesRequest::default()).await), denied);
    assert_eq!(code(cluster_tests::calls::login(&site, "bob", "pw").await), denied);
    let admin = pair.centre.client(1).await?;
    assert_eq!(
        code(admin.sites().fetch(pb::FetchRecordsRequest::default()).await),
        Code::PermissionDenied
    );

    let too_fine = pb::FetchRecordsRequest {
        chunk_bits: u32::MAX,
        ..pb::FetchRecordsRequest::default()
    };
    assert_eq!(code(site.sites().fetch(too_fine).await), Code::InvalidArgument);
    let poll = pb::PollSiteRequest {
        problem: "\u{1b}[2J".repeat(1000),
        age_ms: u64::MAX,
        max_offline_ms: u64::MAX,
        digest: Some(1),
        ..pb::PollSiteRequest::default()
    };
    site.sites().poll(poll).await?;
    let shown = pair.at_centre.text("site get plant-7").await?;
    assert!(!shown.contains('\u{1b}') && shown.len() < 2000, "{shown}");
    pair.at_centre.run("ban add --username thief --wait").await?;

    for cluster_id in ["original", "clone", "original"] {
        let poll = pb::PollSiteRequest {
            cluster_id: cluster_id.to_owned(),
            ..pb::PollSiteRequest::default()
        };
        assert!(
            !pair
                .at_centre
                .text("site get plant-7")
                .await?
                .contains("several clusters")
        );
        site.sites().poll(poll).await?;
    }
    assert!(
        pair.at_centre
            .text("site get plant-7")
            .await?
            .contains("several clusters")
    );

    let login_of = |name: &str| pb::report_logins_request::Login {
        user_id: name.to_owned(),
        day: u32::MAX,
        is_old_password: false,
    };
    let owners = vec![pb::report_logins_request::Owner {
        authenticator: cluster_tests::calls::BUILT_IN.to_owned(),
        namespace: String::new(),
        logins: vec![login_of("bob"), login_of("ada")],
    }];
    let position = None;
    site.sites()
        .report_logins(pb::ReportLoginsRequest { position, owners })
        .await?;
    wait_for_output(&pair.at_centre, "user get ada --output json", "lastLogin").await?;
    assert_eq!(pair.at_centre.json("user get bob").await?.get("lastLogin"), None);
    pair.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_waits_for_a_site_that_has_reported_a_problem() -> Result<()> {
    let pair = CentreAndSite::prepare("").await?;
    let site = pair.centre.client_with_key(1, Some(pair.token.clone())).await?;
    let admin = pair.centre.client(1).await?;
    let stuck = json!({"digest": "1", "problem": "this site has a chain of its own"});
    site.sites().poll(message::<pb::PollSiteRequest>(stuck)?).await?;
    let deletion: pb::DeleteSiteRequest = message(json!({"name": "plant-7"}))?;
    let revision = admin.sites().delete(deletion).await?.into_inner().revision;

    let mut users = admin.users();
    let request: pb::GetReceiptRequest = message(json!({"revision": revision}))?;
    let mut receipt = std::pin::pin!(users.get_receipt(request));
    let early = tokio::time::timeout(Duration::from_millis(500), &mut receipt).await;
    assert!(early.is_err(), "the receipt did not wait: {early:?}");
    let erased: pb::PollSiteRequest = message(json!({"hasErasedCopy": true}))?;
    site.sites().poll(erased).await?;
    assert_eq!(receipt.await?.into_inner().confirmed_sites, 1);
    pair.passed()
}
