//! The kinds of recorded changes. Records and audit events have their texts, so a text never changes.

macro_rules! actions {
    ($($name:ident $text:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ChangeAction {
            $($name,)*
        }

        impl ChangeAction {
            pub const fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Returns `None` for an event that is no change, and for a change of a later release.
            pub fn of(text: &str) -> Option<Self> {
                match text {
                    $($text => Some(Self::$name),)*
                    _ => None,
                }
            }
        }
    };
}

actions! {
    AcceptedRestoreForAllSites "accepted restore for all sites",
    AcceptedRestoreForSite "accepted restore for site",
    AdmittedNode "admitted node",
    AppliedConfiguration "applied configuration",
    BannedAddress "banned address",
    BannedClientId "banned client ID",
    BannedUserName "banned user name",
    ChangedAccount "changed account",
    ChangedAuthenticator "changed authenticator",
    ChangedClusterSettings "changed cluster settings",
    ChangedPermissions "changed permissions",
    ChangedPermissionsOfClientId "changed permissions of client ID",
    ChangedPermissionsOfGroup "changed permissions of group",
    ChangedPermissionsOfNamespace "changed permissions of namespace",
    ChangedPermissionsOfUserName "changed permissions of user name",
    ChangedSignInSettings "changed sign-in settings",
    ChangedSite "changed site",
    ChangedUser "changed user",
    ChangedUsers "changed users",
    CopiedFromCentre "copied from the centre",
    CreatedApiKey "created API key",
    CreatedAccount "created account",
    CreatedAuthenticator "created authenticator",
    CreatedCluster "created cluster",
    CreatedSetupToken "created setup token",
    CreatedSite "created site",
    CreatedUser "created user",
    DeletedApiKey "deleted API key",
    DeletedAccount "deleted account",
    DeletedAuthenticator "deleted authenticator",
    DeletedNamespace "deleted namespace",
    DeletedSite "deleted site",
    DeletedUser "deleted user",
    DeletedUsers "deleted users",
    DisabledAuthenticator "disabled authenticator",
    EnabledAuthenticator "enabled authenticator",
    ErasedCopyOfCentre "erased copy of the centre",
    FinalisedVersion "finalised version",
    FollowedCentreAsSite "followed centre as site",
    ForgotMachineOfSite "forgot machine of site",
    LiftedLimitsOfSite "lifted limits of former site",
    ImportedUsers "imported users",
    InvitedAccount "invited account",
    LostAccount "lost account",
    MovedAuthenticator "moved authenticator",
    RemovedNode "removed node",
    ReorderedChain "reordered chain",
    RestoredCluster "restored cluster",
    RestoredUser "restored user",
    RevokedSharedSecret "revoked shared secret",
    RotatedApiKey "rotated API key",
    RotatedEncryptionKeys "rotated encryption keys",
    RotatedKeyOfSite "rotated key of site",
    RotatedUser "rotated user",
    RotatedUsers "rotated users",
    TestedVersion "tested version",
    UnbannedAddress "unbanned address",
    UnbannedClientId "unbanned client ID",
    UnbannedUserName "unbanned user name",
    UnfollowedCentre "unfollowed centre",
    UpdatedAccount "updated account",
}

/// What an action is about, as far as code treats several actions alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangedObject {
    User,
    Users,
    Authenticator,
    ApiKey,
    NewBan,
    LiftedBan,
    Other,
}

impl ChangedObject {
    pub fn of(text: &str) -> Self {
        ChangeAction::of(text).map_or(Self::Other, ChangeAction::object)
    }
}

impl ChangeAction {
    /// Whether a record or an event with this text has this action.
    pub fn is(self, text: &str) -> bool {
        self.text() == text
    }

    pub const fn object(self) -> ChangedObject {
        match self {
            Self::ChangedUser | Self::CreatedUser | Self::DeletedUser | Self::RestoredUser | Self::RotatedUser => {
                ChangedObject::User
            }
            Self::ChangedUsers | Self::DeletedUsers | Self::ImportedUsers | Self::RotatedUsers => ChangedObject::Users,
            Self::ChangedAuthenticator
            | Self::CreatedAuthenticator
            | Self::DeletedAuthenticator
            | Self::DisabledAuthenticator
            | Self::EnabledAuthenticator
            | Self::MovedAuthenticator => ChangedObject::Authenticator,
            Self::CreatedApiKey | Self::DeletedApiKey | Self::RotatedApiKey => ChangedObject::ApiKey,
            Self::BannedAddress | Self::BannedClientId | Self::BannedUserName => ChangedObject::NewBan,
            Self::UnbannedAddress | Self::UnbannedClientId | Self::UnbannedUserName => ChangedObject::LiftedBan,
            _ => ChangedObject::Other,
        }
    }
}
