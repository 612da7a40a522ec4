//! The table of all operations: who may call each one, what it touches, and how it is recorded.

use portcullis_model::auth::{AuthenticatorKey, UserOwner};
use portcullis_store::Role::{Admin, Editor, Viewer};

use super::policy::Roles::{AtLeast, Logins, Public, Site, UnlimitedAdmin};
use super::policy::{Operation, Policy};
use super::target::{ChainName, Listener, Target, WholeCluster};
use crate::audit::AuditClass::{Change, Read, Sensitive, Unrecorded};

/// A line is `Operation [its gRPC methods] on Target: roles, audit class;`.
macro_rules! operations {
    ($($name:ident [$($method:literal)*] on $target:ty: $roles:expr, $class:expr $(, $condition:ident)*;)+) => {
        /// One type for each operation.
        pub mod op {
            $(#[derive(Clone, Copy, Debug)] pub struct $name;)+
        }

        $(impl Operation for op::$name {
            type Target = $target;
            const POLICY: Policy = Policy::new($roles, <$target as Target>::REACH, $class)$(.$condition())*;
        })+

        impl Policy {
            /// The policy of a gRPC method, named as in audit events.
            pub fn of_method(method: &str) -> Option<Self> {
                match method {
                    $($($method => Some(<op::$name as Operation>::POLICY),)*)+
                    _ => None,
                }
            }
        }

        /// The name of each operation, with its methods.
        #[cfg(test)]
        pub(crate) const OPERATIONS: &[(&str, &[&str])] = &[$((stringify!($name), &[$($method),*])),+];
    };
}

operations! {
    Authenticate ["Login/Authenticate" "Login/AuthenticateStream"] on Listener: Logins, Unrecorded, in_namespaces;
    Authorize ["Login/Authorize" "Login/AuthorizeStream"] on Listener: Logins, Unrecorded, in_namespaces;
    WatchRevocations ["Login/WatchRevocations" "Login/CheckClients"] on Listener: Logins, Unrecorded, in_namespaces;
    ExplainLogin ["Login/Explain"] on Listener: AtLeast(Viewer), Sensitive;
    TestLogin [] on WholeCluster: AtLeast(Viewer), Sensitive;
    // The two operations above also need this one if the login has a secret.
    TestPassword [] on Listener: AtLeast(Editor), Sensitive;
    // A tenant tests the password of one of its own built-in users.
    TestOwnUser [] on ChainName: AtLeast(Editor), Sensitive, in_namespaces;
    ListDenials ["Denials/List" "Denials/ListTopics"] on ChainName: AtLeast(Viewer), Read, on_fresh_node, in_namespaces;
    ListLimitedAddresses ["Denials/ListLimitedAddresses"] on WholeCluster: AtLeast(Viewer), Read;
    UnlockAddress ["Denials/UnlockAddress"] on WholeCluster: AtLeast(Editor), Change;
    // All reads of `ClusterView`.
    ViewCluster [] on WholeCluster: AtLeast(Viewer), Unrecorded;

    ListUsers ["Users/List"] on UserOwner: AtLeast(Viewer), Read, in_namespaces;
    GetUser ["Users/Get"] on UserOwner: AtLeast(Viewer), Read, in_namespaces;
    CreateUser ["Users/Create"] on UserOwner: AtLeast(Editor), Change, in_namespaces;
    UpdateUser [
        "Users/Update" "Users/BatchUpdate" "Users/UpdateWithTwins" "Users/BatchUpdateWithTwins"
    ] on UserOwner: AtLeast(Editor), Change, in_namespaces;
    RotateUser [
        "Users/Rotate" "Users/BatchRotate" "Users/RotateWithTwins" "Users/BatchRotateWithTwins"
    ] on UserOwner: AtLeast(Editor), Change, in_namespaces;
    DeleteUsers [
        "Users/Delete" "Users/BatchDelete" "Users/DeleteWithTwins" "Users/BatchDeleteWithTwins"
    ] on UserOwner: AtLeast(Editor), Change, in_namespaces;
    RestoreUser ["Users/Restore"] on UserOwner: AtLeast(Editor), Change, in_namespaces;
    UnlockUser ["Users/Unlock"] on WholeCluster: AtLeast(Editor), Change, in_namespaces;
    ImportUsers ["Users/Import" "Users/ImportWithTwins"] on UserOwner: AtLeast(Editor), Change, in_namespaces;
    // A piece goes to an import that the same key has begun, and that import is recorded.
    AddToImport ["Users/AddToImport"] on (): AtLeast(Editor), Unrecorded, in_namespaces;
    // An export contains the password hashes.
    ExportUsers ["Users/Export"] on UserOwner: AtLeast(Admin), Sensitive;
    GetImportTemplate ["Users/GetImportTemplate"] on (): AtLeast(Viewer), Read, in_namespaces;

    // The databases that have users, without their settings.
    ListDatabases [] on (): AtLeast(Viewer), Unrecorded, in_namespaces;
    ListNamespaces ["Users/ListNamespaces"] on WholeCluster: AtLeast(Viewer), Read, in_namespaces;
    DeleteNamespace ["Users/DeleteNamespace"] on WholeCluster: AtLeast(Admin), Change;
    GetReceipt ["Users/GetReceipt"] on (): AtLeast(Viewer), Read, in_namespaces;

    ListRuleSets ["RuleSets/List" "RuleSets/Get" "RuleSets/Check"] on ChainName: AtLeast(Viewer), Read, in_namespaces;
    SetRuleSets ["RuleSets/Set"] on ChainName: AtLeast(Editor), Change, in_namespaces;
    ListBans ["Bans/List"] on WholeCluster: AtLeast(Viewer), Read, in_namespaces;
    ChangeBans ["Bans/Add" "Bans/Remove"] on WholeCluster: AtLeast(Editor), Change, in_namespaces;

    ListBackends ["Authenticators/ListBackends"] on (): AtLeast(Viewer), Read;
    ListAuthenticators ["Authenticators/List"] on ChainName: AtLeast(Viewer), Read;
    GetAuthenticator ["Authenticators/Get" "Authenticators/GetStatus"] on AuthenticatorKey: AtLeast(Viewer), Read;
    // A test lets every node connect to an address that the caller chooses.
    TestAuthenticator ["Authenticators/Test"] on AuthenticatorKey: AtLeast(Editor), Sensitive;
    ResetMetrics ["Authenticators/ResetMetrics"] on AuthenticatorKey: AtLeast(Editor), Change;
    PurgeCache ["Authenticators/PurgeCache"] on AuthenticatorKey: AtLeast(Editor), Change;
    CreateAuthenticator ["Authenticators/Create"] on AuthenticatorKey: AtLeast(Editor), Change;
    UpdateAuthenticator ["Authenticators/Update" "Authenticators/SetEnabled"] on AuthenticatorKey: AtLeast(Editor), Change;
    DeleteAuthenticator ["Authenticators/Delete"] on AuthenticatorKey: AtLeast(Editor), Change;
    ReorderChain ["Authenticators/Move" "Authenticators/Reorder"] on ChainName: AtLeast(Editor), Change;
    GetRules ["Authenticators/GetRules"] on ChainName: AtLeast(Viewer), Read;
    UpdateRules ["Authenticators/UpdateRules"] on ChainName: AtLeast(Editor), Change;
    // The id is empty for the order and the rules of a chain.
    ListVersions ["Authenticators/ListVersions"] on AuthenticatorKey: AtLeast(Viewer), Read;
    RestoreVersion ["Authenticators/Restore"] on AuthenticatorKey: AtLeast(Editor), Change;

    ListSites ["Sites/List" "Sites/Get"] on WholeCluster: AtLeast(Viewer), Read, on_fresh_node;
    // The token of a site reads password hashes, and never expires.
    ManageSites [
        "Sites/Create" "Sites/Update" "Sites/Rotate" "Sites/AcceptRestore" "Sites/ForgetMachine"
    ] on WholeCluster: UnlimitedAdmin, Change;
    DeleteSite ["Sites/Delete"] on WholeCluster: AtLeast(Admin), Change;
    // A centre decides about the users of a site for good.
    FollowCentre ["Sites/Follow" "Sites/Unfollow"] on WholeCluster: UnlimitedAdmin, Change;
    GetCopy ["Sites/GetCopy"] on WholeCluster: AtLeast(Viewer), Read;
    CopyScope ["Sites/Poll" "Sites/Fetch" "Sites/FetchChanges" "Sites/ReportLogins"] on (): Site, Unrecorded;

    DumpConfiguration ["Configuration/Dump"] on WholeCluster: AtLeast(Viewer), Read;
    // Cluster settings also need `UpdateSettings`, sign-in settings `UpdateSignIn`, and sites `ManageSites`.
    ApplyConfiguration ["Configuration/Apply"] on WholeCluster: AtLeast(Editor), Change;
    // A preview also needs the operation of its change.
    Preview ["Configuration/Preview"] on (): AtLeast(Editor), Read, in_namespaces;

    ListKeys ["Operators/List"] on WholeCluster: AtLeast(Admin), Sensitive;
    CreateKey ["Operators/Create"] on WholeCluster: AtLeast(Admin), Change;
    RotateKey ["Operators/Rotate"] on WholeCluster: AtLeast(Admin), Change;
    DeleteKey ["Operators/Delete"] on WholeCluster: AtLeast(Admin), Change;
    ListAccounts ["Operators/ListAccounts"] on WholeCluster: AtLeast(Admin), Sensitive;
    CreateAccount ["Operators/CreateAccount"] on WholeCluster: UnlimitedAdmin, Change;
    InviteAccount ["Operators/InviteAccount"] on WholeCluster: UnlimitedAdmin, Change;
    UpdateAccount ["Operators/UpdateAccount" "Operators/ResetSecondFactor"] on WholeCluster: UnlimitedAdmin, Change;
    DeleteAccount ["Operators/DeleteAccount"] on WholeCluster: AtLeast(Admin), Change;
    UpdateSignIn ["Operators/UpdateSignIn" "Operators/RestoreSignIn"] on WholeCluster: UnlimitedAdmin, Change;
    TestSignIn ["Operators/TestSignIn"] on WholeCluster: UnlimitedAdmin, Sensitive;
    CreateSetupToken ["Operators/CreateSetupToken"] on WholeCluster: UnlimitedAdmin, Change;

    // There is no API key before the cluster exists. The request has a secret of its own.
    InitCluster ["Nodes/InitCluster"] on (): Public, Change;
    ListNodes ["Nodes/ListNodes" "Nodes/GetNodeStatus"] on WholeCluster: AtLeast(Viewer), Read;
    Diagnose ["Nodes/Diagnose" "Nodes/GetClusterStatus"] on WholeCluster: AtLeast(Viewer), Read;
    CreateJoinToken ["Nodes/CreateJoinToken"] on WholeCluster: UnlimitedAdmin, Change;
    AddNode ["Nodes/AddNode"] on WholeCluster: AtLeast(Admin), Change;
    RotateIdentity ["Nodes/RotateIdentity"] on WholeCluster: AtLeast(Admin), Change;
    PromoteNode ["Nodes/PromoteNode"] on WholeCluster: AtLeast(Admin), Change;
    RemoveNode ["Nodes/RemoveNode"] on WholeCluster: AtLeast(Admin), Change;
    TransferLeadership ["Nodes/TransferLeadership"] on WholeCluster: AtLeast(Admin), Change;
    TakeSnapshot ["Nodes/TakeSnapshot"] on WholeCluster: AtLeast(Admin), Change;
    Backup ["Nodes/Backup"] on WholeCluster: AtLeast(Admin), Sensitive;
    Finalise ["Nodes/Finalise"] on WholeCluster: AtLeast(Admin), Change;
    GetSettings [
        "Nodes/GetSettings" "Nodes/ListSettingsVersions" "Operators/GetSignIn" "Operators/ListSignInVersions"
    ] on WholeCluster: AtLeast(Viewer), Read;
    UpdateSettings ["Nodes/UpdateSettings" "Nodes/RestoreSettings"] on WholeCluster: AtLeast(Admin), Change;
    RotateRootKey ["Nodes/RotateRootKey"] on WholeCluster: AtLeast(Admin), Change;
    ExportRootKey ["Nodes/ExportRootKey"] on WholeCluster: UnlimitedAdmin, Sensitive;

    ListChanges ["Audit/ListChanges"] on WholeCluster: AtLeast(Viewer), Read, on_fresh_node;
    ReadAudit ["Audit/List" "Audit/Watch" "Audit/Verify"] on WholeCluster: AtLeast(Admin), Read, on_fresh_node;

    CheckHealth [
        "/grpc.health.v1.Health/Check" "/grpc.health.v1.Health/Watch" "/grpc.health.v1.Health/List"
    ] on (): Public, Unrecorded;
    DescribeApi [
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"
    ] on (): Public, Unrecorded;
}
