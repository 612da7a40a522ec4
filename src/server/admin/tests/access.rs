//! Calls every operation with every role and scope.

use std::collections::BTreeSet;
use std::pin::Pin;

use portcullis_client::pb::v1::ChainPart;
use portcullis_model::auth::{Adapter, AuthenticatorKey, KeyScope, Timestamp, UserOwner};

use super::*;
use crate::admin::{
    AuthenticatorPatch, Caller, ChainName, ClusterView, ImportFormat, ImportOptions, Listener, NewPassword, OPERATIONS,
    PasswordType, Policy, UserDraft, UserListRequest, UserPatch, op,
};

fn key(chain: &str, id: &str) -> AuthenticatorKey {
    let chain = chain.into();
    let id = id.into();
    AuthenticatorKey { chain, id }
}

fn database() -> AuthenticatorDraft {
    let settings = json!({"password_hash_algorithm": {"name": "sha256"}});
    AuthenticatorDraft {
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        settings: settings.as_object().cloned().unwrap(),
        ..AuthenticatorDraft::default()
    }
}

fn user() -> UserDraft {
    let password = NewPassword {
        password: Some(secret("x")),
        ..NewPassword::default()
    };
    UserDraft {
        user_id: "ada".into(),
        password,
        ..UserDraft::default()
    }
}

fn in_shop(authenticator: Option<&str>) -> KeyScope {
    KeyScope {
        chain: Some("shop".into()),
        authenticator: authenticator.map(str::to_owned),
        ..KeyScope::default()
    }
}

/// Limits of time and address. The others of [`callers`] include these.
fn narrow() -> KeyScope {
    KeyScope {
        expires_at: Some(Timestamp(BEGIN + 1000)),
        networks: vec!["127.0.0.1/32".parse().unwrap()],
        ..KeyScope::default()
    }
}

/// A key can be limited only to an authenticator that exists.
async fn create_own(admin: &AdminServices) {
    let call = Call::system(key("shop", "own"));
    admin
        .authenticators
        .create_authenticator(&call, database())
        .await
        .unwrap();
}

async fn new_key(admin: &AdminServices, role: Role, scope: KeyScope) -> Caller {
    let created = admin
        .operators
        .create_operator(&call(), "key", role, scope, None)
        .await
        .unwrap();
    admin
        .operators
        .authenticate(created.api_key.unwrap().reveal(), [127, 0, 0, 1].into())
        .unwrap()
}

/// The columns of the table, in five groups. Keys are limited to the chain `shop`, or to its authenticator `own`.
async fn callers(node: &TestNode) -> Vec<Caller> {
    create_own(&node.admin).await;
    let none = KeyScope::default;
    let adapter = KeyScope {
        adapter: Some(Adapter::Emqx),
        ..none()
    };
    let expiring = KeyScope {
        networks: Vec::new(),
        ..narrow()
    };
    let local = KeyScope {
        expires_at: None,
        ..narrow()
    };
    let mut callers = Vec::new();
    for (role, scopes) in [
        (Role::Client, [none(), in_shop(None), adapter]),
        (Role::Viewer, [none(), in_shop(None), in_shop(Some("own"))]),
        (Role::Editor, [none(), in_shop(None), in_shop(Some("own"))]),
        (Role::Admin, [none(), expiring, local]),
    ] {
        for scope in scopes {
            callers.push(new_key(&node.admin, role, scope).await);
        }
    }
    for (name, role) in [("vera", Role::Viewer), ("eddy", Role::Editor), ("adam", Role::Admin)] {
        node.create_account(name, role).await;
        callers.push(Caller::account(name.into(), role));
    }
    callers
}

/// The targets to try, from near to far.
trait Samples: Sized {
    fn samples() -> Vec<Self>;
}

impl Samples for AuthenticatorKey {
    fn samples() -> Vec<Self> {
        vec![key("shop", "own"), key("shop", "other"), key("global", "own")]
    }
}

impl Samples for UserOwner {
    fn samples() -> Vec<Self> {
        AuthenticatorKey::samples().into_iter().map(Self::from).collect()
    }
}

impl Samples for ChainName {
    fn samples() -> Vec<Self> {
        ["shop", "global", ""].map(|name| Self(name.into())).into()
    }
}

impl Samples for WholeCluster {
    fn samples() -> Vec<Self> {
        vec![Self]
    }
}

impl Samples for Listener {
    fn samples() -> Vec<Self> {
        vec![Self]
    }
}

impl Samples for () {
    fn samples() -> Vec<Self> {
        vec![()]
    }
}

/// Sums up which samples a caller may use: `y` all, `-` none, `1` only the first, `2` only the first two.
fn mark(allowed: &[bool]) -> char {
    match allowed {
        _ if !allowed.contains(&false) => 'y',
        _ if !allowed.contains(&true) => '-',
        [true, false, false] => '1',
        [true, true, false] => '2',
        _ => '?',
    }
}

/// Other errors are about the arguments, which often name nothing on purpose. The check in apply also gives `Forbidden`.
fn is_allowed<T>(result: Result<T, AdminError>) -> bool {
    !matches!(result, Err(AdminError::Forbidden(_)))
}

/// For an operation that cannot fail, or whose work is not in `admin`.
fn done<T>(_: T) -> Result<(), AdminError> {
    Ok(())
}

/// Builds the future in a frame of its own. Together those of the table would overflow the stack.
fn boxed<F: Future>(build: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(build())
}

/// Runs each line with each caller and target. `$admin` and `$call` are the names that the lines use.
macro_rules! table {
    ($admin:ident, $call:ident, $callers:ident; $($expected:literal $class:ident $name:ident => $run:expr;)+) => {{
        let mut names = BTreeSet::new();
        $(boxed(|| async {
            let mut marks = String::new();
            for caller in &$callers {
                let mut allowed = Vec::new();
                for target in <<op::$name as Operation>::Target as Samples>::samples() {
                    allowed.push(match $admin.context.call(op::$name, caller.clone(), target) {
                        Ok(checked) => {
                            let $call = &checked;
                            assert!(is_allowed($run), "{} refuses the checked call of {caller:?}", stringify!($name));
                            true
                        }
                        Err(AdminError::Forbidden(_)) => false,
                        Err(error) => panic!("{error}"),
                    });
                }
                marks.push(mark(&allowed));
            }
            let found = (marks, Policy::from(op::$name).class);
            assert_eq!(found, ($expected.replace(' ', ""), crate::audit::AuditClass::$class), stringify!($name));
        }).await;
        names.insert(stringify!($name));)+
        names
    }};
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_allows_exactly_these_roles_and_scopes() {
    let (node, _) = TestNode::start().await;
    let admin = &node.admin;
    let callers = callers(&node).await;
    let disable = || UserPatch {
        disabled: Some(true),
        ..UserPatch::default()
    };
    let csv = ImportFormat::Csv;
    let plain = PasswordType::Plain;
    let part = ChainPart::Authenticator;
    let import = async |call: &Call<op::ImportUsers>| {
        let options = ImportOptions {
            algorithm: "unknown".into(),
            ..ImportOptions::default()
        };
        admin
            .imports
            .import_users(
                call,
                admin.imports.reserve_import(call).unwrap(),
                options,
                Box::new(std::io::empty()),
            )
            .await
    };
    // The groups are: keys of clients (free, chain, adapter), of viewers and of editors (free, chain, authenticator), of admins
    // (free, expiring, local), and accounts (viewer, editor, admin).
    let tested = table! { admin, call, callers;
        "yy- --- yy- yyy -yy" Unrecorded Authenticate => done(call);
        "yy- --- yy- yyy -yy" Unrecorded Authorize => done(call);
        "--- yy- yy- yyy yyy" Sensitive ExplainLogin => done(call);
        "--- --- yy- yyy -yy" Sensitive TestPassword => done(call);
        "--- --- y1- yyy -yy" Sensitive TestOwnUser => admin.diagnosis.test_own_user(call, Default::default(), &portcullis_model::auth::Secret::new("")).await;
        "--- y-- y-- yyy yyy" Sensitive TestLogin => admin.diagnosis.test_login(call, LoginTest::default(), None, None).await;
        "--- y1- y1- yyy yyy" Read ListDenials => admin.denials.list_denials(call, Default::default(), 0, "");
        "--- y-- y-- yyy yyy" Read ListLimitedAddresses => done(admin.diagnosis.list_limited_addresses(call));
        "--- --- y-- yyy -yy" Change UnlockAddress => admin.diagnosis.unlock_address(call, "192.0.2.1").await;
        "--- y-- y-- yyy yyy" Unrecorded ViewCluster => done(call);

        "--- yyy yyy yyy yyy" Read ListBackends => done(call);
        "--- --- y21 yyy -yy" Change CreateAuthenticator => admin.authenticators.create_authenticator(call, database()).await;
        "--- y1- y1- yyy yyy" Read ListAuthenticators => admin.chains.list_authenticators(call).await;
        "--- y21 y21 yyy yyy" Read GetAuthenticator => admin.chains.get_authenticator(call).await;
        "--- --- y21 yyy -yy" Sensitive TestAuthenticator => admin.authenticators.test_authenticator(call, database()).await;
        "--- --- y21 yyy -yy" Change ResetMetrics => admin.authenticators.reset_metrics(call).await;
        "--- --- y21 yyy -yy" Change PurgeCache => admin.authenticators.purge_cache(call).await;
        "--- --- y21 yyy -yy" Change UpdateAuthenticator => admin.authenticators.update_authenticator(call, AuthenticatorPatch::default()).await;
        "--- --- y1- yyy -yy" Change ReorderChain => admin.authenticators.reorder_authenticators(call, None, Vec::new()).await;
        "--- y1- y1- yyy yyy" Read GetRules => admin.chains.get_rules(call).await;
        "--- --- y1- yyy -yy" Change UpdateRules => admin.rules.update_chain_rules(call, crate::admin::ChainRulesPatch { allows_no_match: Some(false), ..Default::default() }).await;
        "--- y21 y21 yyy yyy" Read ListVersions => admin.versions.list_versions(call, part, None).await;
        "--- --- y21 yyy -yy" Change RestoreVersion => admin.versions.restore_version(call, part, 1).await;

        "--- yyy yyy yyy yyy" Read GetImportTemplate => admin.imports.get_import_template(call, csv, plain);
        "--- --- y21 yyy -yy" Change CreateUser => admin.users.create_user(call, Box::new(user())).await;
        "--- y21 y21 yyy yyy" Read ListUsers => admin.directory.list_users(call, UserListRequest::default()).await;
        "--- y21 y21 yyy yyy" Read GetUser => admin.directory.get_user(call, "ada").await;
        "--- --- y21 yyy -yy" Change UpdateUser => admin.users.update_user(call, "ada", disable()).await;
        "--- --- y21 yyy -yy" Change DeleteUsers => admin.users.delete_user(call, "ada").await;
        "--- --- y21 yyy -yy" Change RestoreUser => admin.users.restore_last_deleted_user(call, "ada").await;
        "--- --- y-- yyy -yy" Change UnlockUser => admin.directory.unlock_user(call, "", "ada").await;
        "--- --- y21 yyy -yy" Change RotateUser => admin.users.rotate_user(call, "ada", Default::default()).await;
        "--- yyy yyy yyy yyy" Unrecorded ListDatabases => done(admin.namespaces.list_databases(call));
        "--- y-- y-- yyy yyy" Read ListNamespaces => done(admin.namespaces.list_namespaces(call));
        "--- --- --- yyy --y" Change DeleteNamespace => admin.namespaces.delete_namespace(call, "acme").await;
        "--- yyy yyy yyy yyy" Read GetReceipt => admin.receipts.receipt(call, &Default::default()).await;
        "--- y1- y1- yyy yyy" Read ListRuleSets => admin.rules.get_rule_set(call, "", portcullis_model::auth::RuleSetKind::Group, "a");
        "--- --- y1- yyy -yy" Change SetRuleSets => admin.rules.set_rule_sets(call, "", Vec::new(), false).await;
        "--- y-- y-- yyy yyy" Read DumpConfiguration => admin.configuration.dump(call).await;
        "--- --- y-- yyy -yy" Change ApplyConfiguration => admin.configuration.apply_configuration(call, Default::default(), &Default::default()).await;
        "--- --- yyy yyy -yy" Read Preview => done(call);
        "--- y-- y-- yyy yyy" Read ListBans => admin.bans.list_bans(call, Default::default(), 0, "").await;
        "--- --- y-- yyy -yy" Change ChangeBans => admin.bans.add_bans(call, "", Vec::new(), false).await;
        "yy- --- yy- yyy -yy" Unrecorded WatchRevocations => done(call);
        "--- --- y21 yyy -yy" Change ImportUsers => import(call).await;
        "--- --- yyy yyy -yy" Unrecorded AddToImport => admin.imports.add_to_import(call, Default::default()).await;
        "--- --- --- yyy --y" Sensitive ExportUsers => admin.imports.export_users(call, String::new(), csv).await;
        "--- --- y21 yyy -yy" Change DeleteAuthenticator => admin.authenticators.delete_authenticator(call).await;

        "--- --- --- yyy --y" Sensitive ListKeys => admin.operators.list_operators(call).await;
        "--- --- --- yyy --y" Change CreateKey => admin.operators.create_operator(call, "next", Role::Client, narrow(), None).await;
        "--- --- --- yyy --y" Change RotateKey => admin.operators.rotate_operator(call, "nobody", Duration::ZERO, None).await;
        "--- --- --- yyy --y" Change DeleteKey => admin.operators.delete_operator(call, "nobody").await;
        "--- --- --- yyy --y" Sensitive ListAccounts => admin.operators.list_accounts(call).await;
        "--- --- --- y-- --y" Change CreateAccount => admin.operators.create_account(call, "bob", Role::Viewer, secret("short"), "").await;
        "--- --- --- y-- --y" Change InviteAccount => admin.sign_in.invite_account(call, "nobody", None, "").await;
        "--- --- --- y-- --y" Change UpdateAccount => admin.operators.update_account(call, "nobody", AccountPatch::default()).await;
        "--- --- --- yyy --y" Change DeleteAccount => admin.operators.delete_account(call, "nobody", Vec::new()).await;
        "--- --- --- y-- --y" Change UpdateSignIn => admin.sign_in.update_sign_in(call, Default::default(), false).await;
        "--- --- --- y-- --y" Sensitive TestSignIn => admin.sign_in.test_sign_in(call, None).await;
        "--- --- --- y-- --y" Change CreateSetupToken => admin.sign_in.create_setup_token(call).await;

        "yyy yyy yyy yyy yyy" Change InitCluster => done(call);
        "--- y-- y-- yyy yyy" Read ListNodes => admin.nodes.get_node(call, 0);
        "--- y-- y-- yyy yyy" Read Diagnose => done(admin.diagnosis.get_findings(call).await);
        "--- --- --- y-- --y" Change CreateJoinToken => admin.nodes.create_join_token(call, portcullis_cluster::TokenUse::AnyNode, None).await;
        "--- --- --- yyy --y" Change AddNode => done(call);
        "--- --- --- yyy --y" Change RotateIdentity => admin.nodes.rotate_identity(call, 9).await;
        "--- --- --- yyy --y" Change PromoteNode => admin.nodes.promote_node(call, 0).await;
        "--- --- --- yyy --y" Change RemoveNode => admin.nodes.remove_node(call, 0).await;
        "--- --- --- yyy --y" Change TransferLeadership => admin.nodes.hand_over(call, 9).await;
        "--- --- --- yyy --y" Change TakeSnapshot => admin.nodes.take_snapshot(call).await;
        "--- --- --- yyy --y" Sensitive Backup => admin.nodes.backup(call).await;
        "--- --- --- yyy --y" Change Finalise => admin.nodes.finalise(call).await;
        "--- y-- y-- yyy yyy" Read GetSettings => admin.nodes.get_settings(call).await;
        "--- --- --- yyy --y" Change UpdateSettings => admin.versions.restore_settings(call, 1).await;
        "--- --- --- yyy --y" Change RotateRootKey => admin.nodes.rotate_root_key(call, false).await;
        "--- --- --- y-- --y" Sensitive ExportRootKey => admin.nodes.export_root_key(call).await;

        "--- y-- y-- yyy yyy" Read ListSites => admin.sites.list_sites(call, &Default::default()).await;
        "--- --- --- y-- --y" Change ManageSites => admin.sites.rotate_site(call, "nobody", Duration::ZERO).await;
        "--- --- --- yyy --y" Change DeleteSite => admin.sites.delete_site(call, "nobody").await;
        "--- --- --- y-- --y" Change FollowCentre => admin.own_copy.unfollow_centre(call, false).await;
        "--- y-- y-- yyy yyy" Read GetCopy => admin.own_copy.get_copy(call);
        "--- --- --- --- ---" Unrecorded CopyScope => done(call);

        "--- y-- y-- yyy yyy" Read ListChanges => admin.versions.list_changes(call, &Default::default()).await;
        "--- --- --- yyy --y" Read ReadAudit => done(admin.audit.audit_events(call, &Default::default()).await);
        "yyy yyy yyy yyy yyy" Unrecorded CheckHealth => done(call);
        "yyy yyy yyy yyy yyy" Unrecorded DescribeApi => done(call);
    };
    let all: BTreeSet<_> = OPERATIONS.iter().map(|(name, _)| *name).collect();
    assert_eq!(tested, all);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_arguments_of_a_call_cannot_widen_it() {
    let (node, _) = TestNode::with_ann().await;
    let admin = &node.admin;
    let own = key("shop", "own");
    let other = key("global", "other");
    admin
        .authenticators
        .create_authenticator(&Call::system(other.clone()), database())
        .await
        .unwrap();
    admin
        .users
        .create_user(&Call::system(other.clone().into()), Box::new(user()))
        .await
        .unwrap();
    create_own(admin).await;
    let editor = new_key(admin, Role::Editor, in_shop(Some("own"))).await;

    let create = admin
        .context
        .call(op::CreateAuthenticator, editor.clone(), own.clone())
        .unwrap();
    let elsewhere = AuthenticatorDraft {
        chain: "global".into(),
        id: "new".into(),
        ..database()
    };
    let refused = admin.authenticators.create_authenticator(&create, elsewhere).await;
    assert!(matches!(refused, Err(AdminError::AlreadyExists { .. })), "{refused:?}");

    let list = admin
        .context
        .call(op::ListUsers, editor.clone(), own.clone().into())
        .unwrap();
    let elsewhere = UserListRequest {
        owner: other.into(),
        ..UserListRequest::default()
    };
    assert!(
        admin
            .directory
            .list_users(&list, elsewhere)
            .await
            .unwrap()
            .users
            .is_empty()
    );

    let create = admin
        .context
        .call(op::CreateUser, editor.clone(), own.clone().into())
        .unwrap();
    let in_two = UserDraft {
        also_in: vec!["other".into()],
        ..user()
    };
    assert!(!is_allowed(admin.users.create_user(&create, Box::new(in_two)).await));

    let restore = admin.context.call(op::RestoreVersion, editor.clone(), own).unwrap();
    assert_eq!(
        fields_at_fault(admin.versions.restore_version(&restore, ChainPart::Rules, 1).await),
        ["id"]
    );
    assert!(!is_allowed(ClusterView::new(admin, editor)));

    let viewer = Caller::account("vera".into(), Role::Viewer);
    let test = admin.context.call(op::TestLogin, viewer.clone(), WholeCluster).unwrap();
    let guess = LoginTest {
        password: Some(Default::default()),
        ..LoginTest::default()
    };
    assert!(!is_allowed(admin.diagnosis.test_login(&test, guess, None, None).await));
    assert!(!is_allowed(
        admin
            .diagnosis
            .test_login(&test, LoginTest::default(), Some(database()), None)
            .await
    ));

    let counts = |caller| {
        let view = ClusterView::new(admin, caller).unwrap();
        [
            view.operators().len(),
            view.accounts().len(),
            view.sessions_of("ann").len(),
        ]
    };
    assert_eq!(counts(viewer), [0, 0, 0]);
    assert_eq!(counts(Caller::account("adam".into(), Role::Admin)), [2, 1, 1]);
}
