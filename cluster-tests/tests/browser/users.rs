//! User pages and imports.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use cluster_tests::browser::{BrowserTest, run_browser_test};
use cluster_tests::calls::{self, create_user, delete_user, get_user, is_allowed, sha256_file, transfer_leadership};
use cluster_tests::{Options, node_binary, wait_at_most, wait_for, wait_for_page};
use portcullis::wire::Client;
use portcullis::wire::pb::v1::import_users_header::Format;
use portcullis::wire::pb::v1::{self, Role};
use sha2::{Digest as _, Sha256};
use thirtyfour::By;

use super::fixtures::{USERS, choose_in_menu};
use super::{lists, user_forms};

/// Imports numbered users; every tenth is a superuser.
async fn import_users(client: &Client, count: usize) -> Result<()> {
    let row = |number: usize| {
        let is_superuser = number.is_multiple_of(10);
        format!("device-{number:03},{:064x},salt,{is_superuser}\n", number)
    };
    let rows: String = (0..count).map(row).collect();
    let file = format!("user_id,password_hash,salt,is_superuser\n{rows}");
    let done = calls::import(client, sha256_file(Format::Csv), Bytes::from(file)).await?;
    ensure!(done.created == count as u64, "{done:?}");
    Ok(())
}

/// User names in the table.
async fn names(test: &BrowserTest) -> Result<Vec<String>> {
    let script = "return [...document.querySelectorAll('tbody th')].map((cell) => cell.textContent)";
    Ok(serde_json::from_value(test.browser.run_script(script, vec![]).await?)?)
}

/// Waits until the page after a click shows these users.
async fn wait_for_names(test: &BrowserTest, is_expected: impl Fn(&[String]) -> bool) -> Result<Vec<String>> {
    wait_for_page("the expected users", async || {
        let names = names(test).await?;
        ensure!(is_expected(&names), "the page shows {names:?}");
        Ok(Some(names))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_are_created_changed_restored_and_searched() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(a_user_is_created_and_changed).await?;
        test.part(a_deleted_user_is_restored_with_its_password).await?;
        test.part(users_are_searched_filtered_and_paged).await?;
        test.part(ticked_users_are_disabled_and_deleted).await?;
        test.part(a_new_user_gets_a_generated_password).await?;
        test.part(more_options_keep_the_typed_name).await?;
        test.part(user_forms::every_name_has_its_own_page).await?;
        test.part(user_forms::saving_a_user_keeps_what_was_not_edited).await?;
        test.part(user_forms::admins_export_users).await?;
        test.part(lists::a_denial_shows_its_steps_in_the_zone_of_the_browser)
            .await?;
        test.part(lists::changes_are_found_by_time_and_by_the_names_they_show)
            .await?;
        test.part(lists::a_key_is_limited_and_rotated).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uploads_are_checked_imported_and_cancelled() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 1), async |test| {
        test.part(import_templates_can_be_uploaded_unchanged).await?;
        test.part(an_upload_is_checked_first_and_errors_are_listed_without_passwords)
            .await?;
        test.part(hashes_are_imported_after_their_algorithm_is_chosen).await?;
        test.part(an_import_can_be_cancelled).await
    })
    .await
}

async fn a_user_is_created_and_changed(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    test.sign_in(Role::Editor).await?;
    test.browser.allow_in_console("status of 422");
    let browser = &test.browser;
    test.open(1, "/users").await?;
    browser.wait_for_path(USERS).await?;
    browser.wait_for_text("No users yet").await?;
    for exists in [false, true] {
        test.open(1, &format!("{USERS}/new")).await?;
        browser.fill("Username", "ann").await?;
        browser.fill("Password", "secret").await?;
        browser.click_button("Add user").await?;
        browser
            .wait_for_text(if exists { "already exists" } else { "ann is added." })
            .await?;
    }
    ensure!(
        browser.find("textbox", "Username").await?.is("invalid"),
        "the field is not marked as invalid"
    );
    ensure!(is_allowed(&client, "ann", "secret").await?, "ann cannot log in");

    test.open(1, USERS).await?;
    browser.click_link("ann").await?;
    browser.click_link("Edit").await?;
    let superuser = browser.find("checkbox", "Superuser").await?;
    ensure!(
        browser.all_with_role("switch").await?.is_empty(),
        "the page of a user has the switch of its database"
    );
    ensure!(!superuser.is("checked"), "ann is already a superuser");
    superuser.click().await?;
    browser.submit("Save user").await?;
    browser.wait_for_text("ann is saved.").await?;
    ensure!(
        get_user(&client, "ann").await?.is_superuser,
        "the change was not stored"
    );
    ensure!(is_allowed(&client, "ann", "secret").await?, "the password has changed");
    browser.submit("Disable").await?;
    browser.wait_for_text("Disabled").await?;
    ensure!(
        !is_allowed(&client, "ann", "secret").await?,
        "a disabled user can log in"
    );
    delete_user(&client, "ann").await?;
    Ok(())
}

async fn a_deleted_user_is_restored_with_its_password(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    create_user(&client, "ann", "secret").await?;
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, &format!("{USERS}/ann")).await?;
    choose_in_menu(browser, "ann", "Delete").await?;
    browser.wait_for_text("ann is deleted.").await?;
    ensure!(
        !is_allowed(&client, "ann", "secret").await?,
        "a deleted user can log in"
    );
    browser.click_button("Undo").await?;
    browser.wait_for_text("ann is restored.").await?;
    ensure!(is_allowed(&client, "ann", "secret").await?, "the password is lost");
    delete_user(&client, "ann").await?;
    Ok(())
}

async fn users_are_searched_filtered_and_paged(test: &mut BrowserTest) -> Result<()> {
    import_users(&test.admin_client().await?, 120).await?;
    test.sign_in(Role::Viewer).await?;
    let browser = &test.browser;
    test.open(1, USERS).await?;
    for text in ["120 in", "1–50 of 120", "sha256, fast to guess"] {
        browser.wait_for_text(text).await?;
    }
    browser.find("navigation", "Authenticator").await?;
    let (mut pages, mut all) = (Vec::<Vec<String>>::new(), BTreeSet::new());
    for step in 0..3 {
        let page = wait_for_names(test, |names| pages.last().is_none_or(|last| last != names)).await?;
        all.extend(page.clone());
        pages.push(page);
        if step < 2 {
            browser.click_link("Next").await?;
        }
    }
    ensure!(
        pages.iter().map(Vec::len).collect::<Vec<_>>() == [50, 50, 20],
        "{pages:?}"
    );
    browser.wait_for_text("101–120 of 120").await?;
    ensure!(all.len() == 120, "{} different users are shown", all.len());
    ensure!(
        browser.find("link", "Next").await?.is("disabled"),
        "the last page links to a next one"
    );
    for page in [1, 0] {
        browser.click_link("Previous").await?;
        wait_for_names(test, |names| names == pages[page]).await?;
    }
    ensure!(
        !browser.has("link", "Previous").await?,
        "the first page links to a previous one"
    );

    browser.fill("Username starts with", "device-11").await?;
    browser.click_button("Search").await?;
    wait_for_names(test, |names| {
        names.len() == 10 && names.iter().all(|name| name.starts_with("device-11"))
    })
    .await?;
    browser.click("checkbox", "Superusers only").await?;
    wait_for_names(test, |names| names == ["device-110"]).await?;
    browser.click_link("Clear").await?;
    wait_for_names(test, |names| names == pages[0]).await?;
    browser.fill("Username starts with", "e-09").await?;
    browser.click_button("Search").await?;
    browser.click_link("Search inside names").await?;
    wait_for_names(test, |names| {
        names.len() == 10 && names.iter().all(|name| name.contains("e-09"))
    })
    .await?;
    browser.fill("Username contains", "missing").await?;
    browser.click_button("Search").await?;
    browser.wait_for_text("No matching users").await?;
    Ok(())
}

async fn ticked_users_are_disabled_and_deleted(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    let (browser, client, ticked) = (&test.browser, test.admin_client().await?, ["device-001", "device-003"]);
    test.open(1, USERS).await?;
    for name in ticked {
        browser.click("checkbox", &format!("Select {name}")).await?;
    }
    browser.submit("Disable").await?;
    browser.click_link("Disabled").await?;
    wait_for_names(test, |names| names == ticked).await?;
    browser.click("checkbox", "Select all").await?;
    browser.submit("Delete…").await?;
    ensure!(get_user(&client, ticked[0]).await?.disabled, "the user is not disabled");
    browser.submit("Delete 2 users").await?;
    browser.wait_for_text("118 in").await
}

async fn a_new_user_gets_a_generated_password(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, USERS).await?;
    browser.click("DisclosureTriangle", "Add user").await?;
    browser.fill("Username", "new").await?;
    let password = browser.find("textbox", "Password").await?.value;
    browser.submit("Add user").await?;
    ensure!(
        is_allowed(&test.admin_client().await?, "new", &password).await?,
        "the user cannot log in"
    );
    ensure!(
        !browser.driver().source().await?.contains(&password),
        "the password is shown again"
    );
    Ok(())
}

async fn more_options_keep_the_typed_name(test: &mut BrowserTest) -> Result<()> {
    const NAME: &str = "Zoë & <b>\"+#1%&is_superuser=on";
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    test.open(1, USERS).await?;
    browser.click("DisclosureTriangle", "Add user").await?;
    browser.fill("Username", NAME).await?;
    browser.click_link("More options").await?;
    browser.wait_for_text("Add a user to").await?;
    let name = browser.find("textbox", "Username").await?.value;
    ensure!(name == NAME, "the form has the name {name:?}");

    test.open(1, &format!("{USERS}/new?user_id=ann&is_superuser=on"))
        .await?;
    let superuser = browser.find("checkbox", "Superuser").await?;
    ensure!(!superuser.element().is_selected().await?, "a link has ticked Superuser");
    Ok(())
}

/// Uploads a file by one of the two buttons.
async fn upload(test: &BrowserTest, file: &Path, content: &str, button: &str) -> Result<()> {
    test.open(1, &format!("{USERS}/import")).await?;
    let browser = &test.browser;
    browser.click("radio", content).await?;
    browser.choose_file(file).await?;
    browser.click_button(button).await
}

async fn import_templates_can_be_uploaded_unchanged(test: &mut BrowserTest) -> Result<()> {
    test.sign_in(Role::Editor).await?;
    let browser = &test.browser;
    for (link, content) in [("with passwords", "Passwords"), ("with hashes", "Hashed passwords")] {
        test.open(1, &format!("{USERS}/import")).await?;
        browser.click_link(link).await?;
        let folder = browser.downloads();
        let file = wait_for("the downloaded template", async || {
            let files = fs::read_dir(&folder)?
                .filter_map(std::result::Result::ok)
                .map(|file| file.path());
            Ok(files
                .into_iter()
                .find(|file| file.extension().is_some_and(|extension| extension == "csv")))
        })
        .await?;
        upload(test, &file, content, "Preview").await?;
        browser.wait_for_text("2 rows can be stored.").await?;
        upload(test, &file, content, "Import users").await?;
        browser.wait_for_text("The import is done.").await?;
        expect_counters(test, "Rejected 0").await?;
        fs::remove_file(file)?;
    }
    Ok(())
}

/// 5,000 rows with nine errors, and a password that must not be shown.
fn file_with_bad_rows() -> String {
    let row = |number: usize| match number {
        218 => "dev\u{7}12,a password to hide,false\n".to_owned(),
        number if number > 0 && number.is_multiple_of(600) => format!(",a password to hide,{number}\n"),
        _ => format!("device-{number},a password to hide,false\n"),
    };
    let rows: String = (0..5000).map(row).collect();
    format!("user_id,password,is_superuser\n{rows}")
}

async fn an_upload_is_checked_first_and_errors_are_listed_without_passwords(test: &mut BrowserTest) -> Result<()> {
    let web_client = test.sign_in(Role::Editor).await?;
    let client = test.admin_client().await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("users.csv");
    fs::write(&file, file_with_bad_rows())?;
    let browser = &test.browser;
    upload(test, &file, "Passwords", "Preview").await?;
    browser
        .wait_for_text("4,991 rows can be stored, 9 cannot. Nothing was stored.")
        .await?;
    browser
        .wait_for_text("it would not store the valid rows either")
        .await?;
    upload(test, &file, "Passwords", "Import users").await?;
    browser
        .wait_for_text("Nothing was stored: 9 invalid rows rejected.")
        .await?;
    expect_counters(test, "Added 0 Changed 0 Rejected 9 Valid, not stored 4,991").await?;
    // The header is line 1.
    let first = browser.text_of("#rejected tbody tr:first-child").await?;
    ensure!(first.starts_with("220"), "the first bad row is {first}");
    let rows = browser.driver().find_all(By::Css("#rejected tbody tr")).await?;
    ensure!(rows.len() == 9, "{} bad rows are listed", rows.len());
    ensure!(get_user(&client, "device-0").await.is_err(), "a user was stored");

    test.open(1, &format!("{USERS}/import")).await?;
    browser.choose_file(&file).await?;
    browser.click("checkbox", "All or nothing").await?;
    browser.click_button("Import users").await?;
    browser
        .wait_for_text("The import is done. 9 invalid rows rejected.")
        .await?;
    expect_counters(test, "Added 4,991 Changed 0 Rejected 9").await?;
    ensure!(
        is_allowed(&client, "device-4999", "a password to hide").await?,
        "an imported user cannot log in"
    );
    let path = browser.path().await?;
    let rejected = web_client.get(&format!("{path}/rejected.csv")).await?;
    ensure!(
        rejected.status == 200 && rejected.body.lines().count() == 10,
        "{rejected:?}"
    );
    for text in [
        rejected.body,
        web_client.get(&path).await?.body,
        test.cluster.node(1)?.log(),
    ] {
        ensure!(!text.contains("a password to hide"), "a password is shown: {text}");
    }
    Ok(())
}

async fn hashes_are_imported_after_their_algorithm_is_chosen(test: &mut BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    calls::set_algorithm(&client, serde_json::json!({"name": "bcrypt", "salt_rounds": 4})).await?;
    test.sign_in(Role::Editor).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("hashes.txt");
    let hash = hex::encode(Sha256::digest("secretpepper"));
    fs::write(&file, format!("Username;Hash;Salt\nold-1;{hash};pepper\n"))?;
    let browser = &test.browser;
    upload(test, &file, "What its header says", "Import users").await?;
    browser
        .wait_for_text("Choose their algorithm and salt position.")
        .await?;
    browser
        .driver()
        .find(By::Css("option[value=suffix]"))
        .await?
        .click()
        .await?;
    browser.click_button("Preview again").await?;
    browser
        .wait_for_text("Hashes are read as SHA-256, salt after the password.")
        .await?;
    let row = browser.text_of("#preview tbody tr").await?;
    ensure!(row.contains("old-1"), "the first row is {row}");
    ensure!(!browser.driver().source().await?.contains(&hash), "the hash is shown");
    ensure!(get_user(&client, "old-1").await.is_err(), "the check stored a user");
    browser.click_button("Import now").await?;
    browser.wait_for_text("The import is done.").await?;
    ensure!(is_allowed(&client, "old-1", "secret").await?, "the user cannot log in");
    Ok(())
}

/// Uses a slow hash, so that an import takes long enough for the test.
async fn hash_slowly(test: &BrowserTest) -> Result<()> {
    let slow = serde_json::json!({ "name": "pbkdf2", "mac_fun": "sha256", "iterations": 1_500 });
    calls::set_algorithm(&test.admin_client().await?, slow).await?;
    Ok(())
}

async fn start_import(test: &BrowserTest, count: usize) -> Result<tempfile::TempDir> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("users.csv");
    let rows: String = (0..count)
        .map(|number| format!("slow-{number},secret,false\n"))
        .collect();
    fs::write(&file, format!("user_id,password,is_superuser\n{rows}"))?;
    upload(test, &file, "Passwords", "Import users").await?;
    Ok(folder)
}

async fn expect_counters(test: &BrowserTest, expected: &str) -> Result<()> {
    wait_for_page(expected, async || {
        let shown = test.browser.text_of("#import .figures").await?;
        let words: Vec<_> = shown.split_whitespace().collect();
        Ok(words.join(" ").contains(expected).then_some(()))
    })
    .await
}

/// Number of finished rows on the page.
async fn finished_rows(test: &BrowserTest) -> Result<u64> {
    let shown = test.browser.text_of("#import p").await?;
    let number = shown.split(' ').next().unwrap_or_default().replace(',', "");
    number.parse().with_context(|| format!("the page shows `{shown}`"))
}

/// Waits until more rows than these are finished.
async fn wait_for_progress(test: &BrowserTest, rows: u64) -> Result<u64> {
    wait_for_page("the import to progress", async || {
        let finished = finished_rows(test).await?;
        Ok((finished > rows).then_some(finished))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_in_the_dashboard_survives_a_leader_change() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        hash_slowly(test).await?;
        // The import runs on the node that received the file, so another node must lead.
        let client = test.admin_client().await?;
        if test.cluster.leader().await? == 1 {
            transfer_leadership(&client, 0).await?;
        }
        let leader = wait_for("another leader", async || {
            Ok(Some(test.cluster.leader().await?).filter(|leader| *leader != 1))
        })
        .await?;
        test.sign_in(Role::Editor).await?;
        let _file = start_import(test, 600).await?;
        let before = wait_for_progress(test, 0).await?;
        ensure!(before < 600, "the import was done before the leader was killed");
        test.cluster.node_mut(leader)?.kill().await?;
        // The hashes are slow on purpose.
        wait_at_most("the end of the import", Duration::from_mins(3), async || {
            Ok(test.browser.text().await?.contains("The import is done.").then_some(()))
        })
        .await?;
        expect_counters(test, "Added 600").await?;
        let users = calls::list_users(&test.admin_client().await?, v1::ListUsersRequest::default()).await?;
        ensure!(users.len() == 600, "there are {} users", users.len());
        Ok(())
    })
    .await
}

async fn an_import_can_be_cancelled(test: &mut BrowserTest) -> Result<()> {
    hash_slowly(test).await?;
    test.sign_in(Role::Editor).await?;
    let _file = start_import(test, 3000).await?;
    let before = wait_for_progress(test, 0).await?;
    wait_for_progress(test, before).await?;
    test.browser.click_button("Stop import").await?;
    test.browser.wait_for_text(" rows are stored, and stay.").await?;
    let finished = finished_rows(test).await?;
    ensure!(finished < 3000, "the import was done before it was cancelled");
    ensure!(
        get_user(&test.admin_client().await?, "slow-0").await.is_ok(),
        "the first user was not stored"
    );
    Ok(())
}
