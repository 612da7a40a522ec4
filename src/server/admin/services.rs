//! Builds the services of administration, each after those that it uses.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{GuessLimiter, Reconciler};
use portcullis_cluster::Cluster;
use portcullis_hash::Hasher;
use portcullis_model::auth::Clock;
use portcullis_store::Store;

use super::applied_rules::service::AppliedRuleService;
use super::audit::service::AuditService;
use super::authenticators::service::AuthenticatorService;
use super::bans::service::BanService;
use super::bulk::jobs::BulkJobs;
use super::bulk::service::BulkService;
use super::centre::contacts::ContactBook;
use super::centre::service::CentreService;
use super::chains::service::ChainService;
use super::configuration::service::ConfigurationService;
use super::context::shared::AdminContext;
use super::denials::service::DenialService;
use super::diagnosis::service::DiagnosisService;
use super::directory::service::DirectoryService;
use super::history::service::HistoryService;
use super::imports::jobs::ImportJobs;
use super::imports::service::ImportService;
use super::key_holders::service::KeyHolderService;
use super::namespaces::service::NamespaceService;
use super::nodes::first_admin::FirstAdmin;
use super::nodes::service::NodeService;
use super::operators::service::OperatorService;
use super::own_copy::service::OwnCopyService;
use super::previews::service::PreviewService;
use super::receipts::service::ReceiptService;
use super::rules::service::RuleService;
use super::safeguards::service::SafeguardService;
use super::sign_in::service::SignInService;
use super::sites::service::SiteService;
use super::users::service::UserService;
use super::versions::service::VersionService;
use crate::audit::AuditLog;
use crate::login::LoginCaches;

/// The services of administration. An interface takes those that it calls.
#[derive(Clone)]
pub struct AdminServices {
    pub history: Arc<HistoryService>,
    pub key_holders: Arc<KeyHolderService>,
    pub context: Arc<AdminContext>,
    pub audit: Arc<AuditService>,
    pub chains: Arc<ChainService>,
    pub denials: Arc<DenialService>,
    pub directory: Arc<DirectoryService>,
    pub applied_rules: Arc<AppliedRuleService>,
    pub centre: Arc<CentreService>,
    pub own_copy: Arc<OwnCopyService>,
    pub safeguards: Arc<SafeguardService>,
    pub rules: Arc<RuleService>,
    pub authenticators: Arc<AuthenticatorService>,
    pub users: Arc<UserService>,
    pub bulk: Arc<BulkService>,
    pub imports: Arc<ImportService>,
    pub bans: Arc<BanService>,
    pub operators: Arc<OperatorService>,
    pub sign_in: Arc<SignInService>,
    pub receipts: Arc<ReceiptService>,
    pub sites: Arc<SiteService>,
    pub namespaces: Arc<NamespaceService>,
    pub nodes: Arc<NodeService>,
    pub versions: Arc<VersionService>,
    pub configuration: Arc<ConfigurationService>,
    pub previews: Arc<PreviewService>,
    pub diagnosis: Arc<DiagnosisService>,
}

/// The parts of a node that the services work with.
pub struct AdminParts {
    pub cluster: Cluster,
    pub store: Store,
    pub hasher: Hasher,
    pub clock: Arc<dyn Clock>,
    pub imports: Arc<ImportJobs>,
    pub bulk_changes: Arc<BulkJobs>,
    pub audit: Arc<AuditLog>,
    pub guesses: Arc<GuessLimiter>,
    pub site_contacts: Arc<ContactBook>,
    pub first_admin: FirstAdmin,
    /// See [`AdminContext::dashboard_url`].
    pub dashboard_url: String,
    /// The longest time for a decision that a broker or proxy asks for. `None` without adapters.
    pub adapter_timeout: Option<Duration>,
    pub reconciler: Arc<Reconciler>,
    pub login_caches: Arc<LoginCaches>,
}

impl AdminServices {
    pub fn new(parts: AdminParts) -> Self {
        let history = Arc::new(HistoryService::new(parts.store.clone()));
        let key_holders = Arc::new(KeyHolderService::new(parts.store.clone()));
        let context = Arc::new(AdminContext::new(
            &history,
            &key_holders,
            parts.cluster,
            parts.store,
            parts.hasher,
            parts.clock,
            parts.audit,
            parts.guesses,
            parts.reconciler,
            parts.login_caches,
            parts.dashboard_url.into(),
        ));
        let audit = Arc::new(AuditService::new(&context, &history));
        let chains = Arc::new(ChainService::new(&context, parts.adapter_timeout));
        let denials = Arc::new(DenialService::new(&context, &chains));
        let directory = Arc::new(DirectoryService::new(&context, &chains));
        let applied_rules = Arc::new(AppliedRuleService::new(&context, &chains));
        let centre = Arc::new(CentreService::new(&context, parts.site_contacts));
        let own_copy = Arc::new(OwnCopyService::new(&context));
        let safeguards = Arc::new(SafeguardService::new(
            &context,
            &applied_rules,
            &centre,
            &chains,
            &denials,
            &directory,
        ));
        let rules = Arc::new(RuleService::new(&context, &directory, &safeguards));
        let authenticators = Arc::new(AuthenticatorService::new(&context, &chains, &history, &safeguards));
        let users = Arc::new(UserService::new(&context, &directory, &rules, &safeguards));
        let bulk = Arc::new(BulkService::new(
            &context,
            &directory,
            &safeguards,
            &users,
            parts.bulk_changes,
        ));
        let imports = Arc::new(ImportService::new(
            &context,
            &bulk,
            &directory,
            &rules,
            &safeguards,
            parts.imports,
        ));
        let bans = Arc::new(BanService::new(&context, &safeguards));
        let operators = Arc::new(OperatorService::new(&context, &directory, &key_holders, &safeguards));
        let sign_in = Arc::new(SignInService::new(&context, &history, &operators));
        let receipts = Arc::new(ReceiptService::new(&context, &centre, &safeguards));
        let sites = Arc::new(SiteService::new(&context, &centre, &own_copy));
        let namespaces = Arc::new(NamespaceService::new(&context, &centre));
        let nodes = Arc::new(NodeService::new(
            &context,
            &chains,
            &history,
            &operators,
            &own_copy,
            &sign_in,
            Arc::new(parts.first_admin),
        ));
        let versions = Arc::new(VersionService::new(
            &context,
            &authenticators,
            &chains,
            &history,
            &safeguards,
            &sign_in,
        ));
        let configuration = Arc::new(ConfigurationService::new(
            &context,
            &authenticators,
            &centre,
            &chains,
            &history,
            &nodes,
            &rules,
            &safeguards,
            &sign_in,
        ));
        let previews = Arc::new(PreviewService::new(&chains, &directory, &safeguards, &versions));
        let diagnosis = Arc::new(DiagnosisService::new(
            &context,
            &applied_rules,
            &authenticators,
            &chains,
            &directory,
            &nodes,
            &operators,
            &own_copy,
            &safeguards,
            &sites,
        ));
        Self {
            history,
            key_holders,
            context,
            audit,
            chains,
            denials,
            directory,
            applied_rules,
            centre,
            own_copy,
            safeguards,
            rules,
            authenticators,
            users,
            bulk,
            imports,
            bans,
            operators,
            sign_in,
            receipts,
            sites,
            namespaces,
            nodes,
            versions,
            configuration,
            previews,
            diagnosis,
        }
    }
}
