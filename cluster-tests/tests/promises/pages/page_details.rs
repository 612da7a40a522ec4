//! What the pages say about changes, pasted certificates, imports and namespaces.

use anyhow::{Context as _, Result};
use cluster_tests::authority::Authority;
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{BUILT_IN, ensure_account};
use cluster_tests::wait_for;
use portcullis::wire::pb::v1::Role;
use serde_json::json;

use crate::api::json_api::start;
use crate::command_line::shell::Shell;

#[track_caller]
fn has_all(page: &str, parts: &[&str]) {
    for part in parts {
        assert!(page.contains(part), "`{part}` is missing in:\n{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_explain_changes_certificates_imports_and_namespaces() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    ensure_account(&cluster.client(1).await?, "edgar", Role::Editor, PASSWORD).await?;
    let web = WebClient::new(url)?.sign_in("edgar", PASSWORD).await?;
    changes_have_old_and_new_values(&shell, &web).await?;
    a_pasted_certificate_is_tried(&shell, &web).await?;
    a_topic_without_a_password_leads_to_its_check(&web).await?;
    a_preview_has_groups_and_client_ids(&web).await?;
    a_namespace_begins_with_its_first_user(&shell, &web).await?;
    the_contents_of_help_lead_to_its_sections(&web).await?;
    users_and_groups_show_only_their_own_changes(&web).await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_of_grpc_alone_is_not_told_about_brokers_or_rule_sources() -> Result<()> {
    let (cluster, shell, _, url) = start().await?;
    let client = cluster.client(1).await?;
    cluster_tests::calls::create_authenticator(&client, cluster_tests::token_fixtures::hs256_authenticator()).await?;
    let tenants = "user create ada --generate --namespace north\nuser create ada --generate --namespace south";
    shell.script(tenants).await?;
    ensure_account(&client, "adele", Role::Admin, PASSWORD).await?;
    let web = WebClient::new(url)?.sign_in("adele", PASSWORD).await?;
    let main_of = async |path: &str| {
        let page = web.get(path).await?.body;
        anyhow::Ok(page.split_once("<main").context("no content")?.1.to_owned())
    };

    let doctor = shell.json("doctor").await?.to_string();
    for text in [main_of("/").await?, main_of("/cluster").await?, doctor] {
        assert!(!text.contains("broker") && !text.contains("RabbitMQ"), "{text}");
    }
    shell
        .text("operator create rabbit --role client --adapter rabbitmq")
        .await?;
    has_all(
        &shell.json("doctor").await?.to_string(),
        &["RabbitMQ", "--client-id-prefix"],
    );

    let authenticators = main_of("/authenticators/new").await?;
    assert!(authenticators.contains("/new/jwt/") && !authenticators.contains("/new/rules/"));
    let sources = main_of("/authenticators/new/rules").await?;
    assert!(sources.contains("/new/rules/") && !sources.contains("/new/jwt/"));
    cluster.passed()
}

async fn changes_have_old_and_new_values(shell: &Shell, web: &WebClient) -> Result<()> {
    let changes = "rules set --group pumps 'allow all a'
        rules set --group pumps 'deny all <b>' 'allow all a'
        user create pump --generate --group pumps
        user update pump --add-group beta
        user update pump --client-id pump-1 --attribute pin=classified
        user rotate pump --overlap 7d --password-stdin <<< classified
        user create pump --namespace north --generate --group pumps --client-id of-north";
    shell.script(changes).await?;
    for list in [web.get("/changes").await?.body, shell.text("audit changes").await?] {
        has_all(
            &list,
            &[
                "Groups: pumps → pumps, beta",
                "Client ID: Any → pump-1",
                "Attributes changed",
                "Rule 1 added: deny all",
                "both work for 7 days",
            ],
        );
        assert!(!list.contains("classified"), "{list}");
    }
    Ok(())
}

async fn last_changes(web: &WebClient, path: &str) -> Result<String> {
    let page = web.get(path).await?.body;
    let (_, rest) = page.split_once("id=\"last-changes\"").context("no last changes")?;
    Ok(rest.split("</section>").take(1).collect())
}

async fn users_and_groups_show_only_their_own_changes(web: &WebClient) -> Result<()> {
    let user = last_changes(web, &format!("/authenticators/{BUILT_IN}/users/pump")).await?;
    has_all(
        &user,
        &[
            "rotated the password",
            "added a group",
            "pumps → pumps, beta",
            "created the user",
        ],
    );
    assert!(!user.contains("of-north"), "{user}");
    let group = last_changes(web, "/groups/rules?name=pumps").await?;
    has_all(&group, &["added 1 member", "added rule 1", "deny all &lt;b&gt;"]);
    assert_eq!(group.matches("<li>").count(), 3, "{group}");
    Ok(())
}

async fn a_pasted_certificate_is_tried(shell: &Shell, web: &WebClient) -> Result<()> {
    let authority = Authority::new("plant")?;
    let valve = authority.client("valve")?;
    let settings = json!({"mechanism": "certificate", "cacertfile": authority.certificate, "precondition": "cert_common_name == 'valve'"});
    shell.text(&format!("authenticator create -f - <<< {settings}")).await?;
    shell
        .text("user create valve --authenticator certificate --rule 'allow all ${username}'")
        .await?;
    has_all(
        &web.get("/try?with=certificate").await?.body,
        &["open><summary>Client certificate"],
    );

    let chain = format!("subject=valve\n{}{}", valve.certificate, authority.certificate);
    let pasted = chain.replace('\n', "\r\n    ");
    let page = web
        .post("/try", &[("certificate", &pasted), ("topic", "valve")])
        .await?;
    has_all(&page.body, &["By Client certificate", "allow all ${username}"]);

    let foreign = Authority::new("other")?.client("valve")?.certificate;
    let page = web.post("/try", &[("certificate", &foreign)]).await?.body;
    assert!(page.contains("Denied") && !page.contains("had no password"), "{page}");

    let key_line = valve.key.lines().nth(1).context("an empty key")?;
    for (pasted, why) in [
        (format!("{}{}", valve.certificate, valve.key), "contains a private key"),
        (key_line.to_owned(), "is not PEM"),
        (valve.certificate.repeat(200), "the maximum is 65536"),
    ] {
        let page = web.post("/try", &[("certificate", &pasted)]).await?.body;
        assert!(page.contains(why) && !page.contains(key_line), "{page}");
    }

    let fields = [
        ("id", "second"),
        ("settings.cacertfile", &valve.key),
        ("action", "save"),
    ];
    let form = web.post("/authenticators/new/certificate/none", &fields).await?.body;
    has_all(&form, &["has a private key", "What else you need"]);
    assert!(!form.contains(key_line), "{form}");
    Ok(())
}

async fn a_topic_without_a_password_leads_to_its_check(web: &WebClient) -> Result<()> {
    let fields = [
        ("username", "pump"),
        ("topic", "a"),
        ("access", "subscribe"),
        ("client_attrs", "tns: north"),
    ];
    has_all(
        &web.post("/try", &fields).await?.body,
        &["/permissions?namespace=north&amp;username=pump&amp;action=subscribe&amp;topic=a"],
    );
    Ok(())
}

async fn a_preview_has_groups_and_client_ids(web: &WebClient) -> Result<()> {
    let file = (
        "new.csv",
        "user_id,password,groups,client_id,namespace\nsilo,pw,barn,silo-1,south\n",
    );
    let path = format!("/authenticators/{BUILT_IN}/users/import");
    let check = web.upload(&path, &[("check_only", "on")], file).await?.location;
    let page = wait_for("the preview", async || {
        let page = web.get(&check).await?.body;
        Ok(page.contains("First rows").then_some(page))
    })
    .await?;
    has_all(&page, &[">barn<", ">silo-1<", " in south"]);
    Ok(())
}

async fn a_namespace_begins_with_its_first_user(shell: &Shell, web: &WebClient) -> Result<()> {
    has_all(
        &web.get("/namespaces?new=a%2Fb").await?.body,
        &["aria-invalid", "Set a namespace separator"],
    );
    let form = web.get("/namespaces?new=west%20").await?.location;
    assert_eq!(web.get(&form).await?.status, 200);
    let users = web.post(&form, &[]).await?.location;
    let form = users.replace("/users", "/users/new");
    web.post(&form, &[("user_id", "gate"), ("password", "pw")]).await?;
    assert_eq!(shell.users("--namespace west").await?, "gate");
    shell
        .text(&format!(
            "authenticator update {BUILT_IN} --set namespace_separator=@ --yes"
        ))
        .await?;
    has_all(&web.get("/namespaces").await?.body, &["acme@ada", ">west<"]);
    Ok(())
}

async fn the_contents_of_help_lead_to_its_sections(web: &WebClient) -> Result<()> {
    let help = web.get("/help").await?.body;
    for anchor in [
        "rules",
        "groups",
        "sources",
        "denied-topics",
        "bans",
        "receipts",
        "locks",
        "rotation",
        "certificates",
        "tenants",
    ] {
        has_all(
            &help,
            &[&format!("href=\"#{anchor}\""), &format!("<h2 id=\"{anchor}\"")],
        );
    }
    Ok(())
}
