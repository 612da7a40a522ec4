//! What a cluster can use only from a certain cluster version on, because the nodes of an earlier release would not obey it.
//!
//! Commands and stored fields name their version where they are declared. All other code asks for a feature.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Records have format 2, and their texts for people are not hashed.
    NumberedFields,
    /// Namespaces, bans, groups, rotation, receipts and `apply`. Release 0.1.0 has none of these.
    Fleets,
    Revocations,
    LastLogins,
    GuessLimits,
    Certificates,
    /// Users are tied to their client IDs.
    ClientIds,

    /// Tickets, remembered logins, and the records that say which logins are still valid.
    Tickets,
    RuleSources,
    AnonymousClients,
    /// Tokens and directories give names, groups and attributes.
    IdentityClaims,
    /// Backends look up `${namespace}`.
    NamespaceLookups,
    /// Rules and certificates in the terms of RabbitMQ.
    RabbitMq,
    /// HTTP backends that answer as for go-auth.
    ResponseModes,
    MergingImports,
    /// The record of a change has its old and new values.
    ChangedValues,
    ExemptNetworks,
    /// The denials list the requests that no chain has decided.
    RefusedRequests,

    /// One request copies all state outside Raft, also what a node has from third nodes.
    SharedPages,
    /// All nodes keep the address, the zone and the certificate with a login.
    ConnectionValues,
    /// A chain that closes tells the brokers to check their clients.
    ClosingChains,
    /// A chain says whether its rules may give a tenant topics by the names that the tenant chooses.
    TenantTopics,
    /// A ban can spare the clients of tenants.
    SparingBans,
    /// A rule can deny `$everything` or `$topics`.
    WideDenials,
    /// A command of Redis asks for the field `groups`.
    GroupsField,
    /// An authenticator limits the age of its logins.
    LoginAge,
    /// A rule source has the setting `name_matching`.
    SourceSpelling,
    /// The wrong passwords of an address count for each tenant's key apart.
    TenantAddresses,
    /// A namespace in which nothing is stored can be deleted.
    NamespacesOfTokens,
    /// A rule source keeps its last answer while it fails.
    StaleSources,
    /// A learner takes its freshness from the leader's, and asks other members for keys that it has missed.
    DistantLearners,
    /// The store records which nodes may get a vote, and the leader limits what a learner does by itself.
    Admissions,
    /// A ban records the chains whose files have it.
    BanFiles,
    /// One command edits or rotates many users, and a merge can set single attributes.
    BulkChanges,
    /// Expressions have the function `in_network`.
    NetworkTests,
    /// The keys for tokens are found from the URL of their issuer.
    IssuerDiscovery,
    /// An API key records who has rotated it, and an account can be deleted together with its keys.
    KeyHolders,
    /// Invitations, second factors, and the settings for signing in to the dashboard.
    SignInSettings,
    /// EMQX's ACL file is a rule source, the stored rules have a place among the sources, and a source can read as strictly as EMQX.
    EmqxSources,
    /// The setting `admit_during_outage`.
    OutageAdmission,
    /// The cluster can have sites, or be one.
    Sites,

    /// One write changes users together with their twins.
    Twins,
    /// A command says if its time is doubtful, and apply replaces stored times that lie in the future.
    WrongClocks,
    /// A site has the public files of its centre, takes revocations early, and keeps its limits when it stops following.
    /// A centre can forget a machine of a site, and deletes the sites of a deleted tenant.
    UnattendedSites,
    /// Each secret of an operator records who has seen it.
    SeenSecrets,
    PlusInAccountNames,
}

impl Feature {
    /// The first cluster version that has the feature.
    pub const fn version(self) -> u32 {
        match self {
            Self::NumberedFields
            | Self::Fleets
            | Self::Revocations
            | Self::LastLogins
            | Self::GuessLimits
            | Self::Certificates
            | Self::ClientIds => 2,
            Self::Tickets
            | Self::RuleSources
            | Self::AnonymousClients
            | Self::IdentityClaims
            | Self::NamespaceLookups
            | Self::RabbitMq
            | Self::ResponseModes
            | Self::MergingImports
            | Self::ChangedValues
            | Self::ExemptNetworks
            | Self::RefusedRequests => 3,
            Self::SharedPages
            | Self::ConnectionValues
            | Self::ClosingChains
            | Self::TenantTopics
            | Self::SparingBans
            | Self::WideDenials
            | Self::GroupsField
            | Self::LoginAge
            | Self::SourceSpelling
            | Self::TenantAddresses
            | Self::NamespacesOfTokens
            | Self::StaleSources
            | Self::DistantLearners
            | Self::Admissions
            | Self::BanFiles
            | Self::BulkChanges
            | Self::NetworkTests
            | Self::IssuerDiscovery
            | Self::KeyHolders
            | Self::SignInSettings
            | Self::EmqxSources
            | Self::OutageAdmission
            | Self::Sites => 4,
            Self::Twins | Self::WrongClocks | Self::UnattendedSites | Self::SeenSecrets | Self::PlusInAccountNames => 5,
        }
    }

    pub const fn is_in(self, cluster_version: u32) -> bool {
        self.version() <= cluster_version
    }
}
