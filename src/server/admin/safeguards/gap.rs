//! The reasons why a change of a user has less effect than it seems, and their sentences.

use std::fmt;

use portcullis_model::auth::AclRule;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Gap {
    NoSuchUser,
    StillLogsIn,
    CertificateNeedsNoUser,
    OpenChain,
    Fallback,
    SamePassword,
    OverlapGoesOn,
    StaysConnected,
    PlaceholderPassword,
    UnseenCharacters,
    /// A denial of this group does not hold.
    Denial(String, Override),
    LateRule {
        earlier: AclRule,
        denial: AclRule,
    },
    GroupWithoutRules {
        group: String,
        namespace: String,
        similar: Option<String>,
    },
    /// `database` is `None` if the caller may not see it.
    Twin {
        database: Option<String>,
        gap: TwinGap,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TwinGap {
    LogsIn,
    NeedsNoUser,
    /// Only its disabling stops a certificate that needs no user.
    OnlyDisabled,
    KeepsPassword,
    /// Like `LogsIn` and `KeepsPassword`, for a twin that is blocked now.
    Returns,
    /// The twin has changed since the rotation began, and its record does not say in which field.
    MayKeepPassword,
    KeepsRights,
    /// A denial of this group does not hold for the twin.
    Denial(String),
}

/// What lets a user keep a topic that a group denies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Override {
    NoMember,
    NoDenial,
    Superuser,
    OwnRules,
    RuleSource,
    NameRules,
    AnyClientId,
    EarlierGroup(String),
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchUser => f.write_str("there is no such user. Check the spelling, the namespace and the database."),
            Self::StillLogsIn => f.write_str("the user has changed again, and can still log in. Repeat the change with a new request ID."),
            Self::CertificateNeedsNoUser => f.write_str(
                "`require_user` is false, so the certificate can still log in. Ban its name, or keep the user and disable it.",
            ),
            Self::Fallback => f.write_str(
                "the namespace has no users any more, so its logins can find the user of this name without a namespace.",
            ),
            Self::OpenChain => f.write_str("the chain has no enabled authenticator, so every client can still log in."),
            Self::SamePassword => f.write_str("the old credential still works, because the new one does not differ from it."),
            Self::OverlapGoesOn => f.write_str("the old credential still works, because its overlap goes on. End the overlap."),
            Self::StaysConnected => f.write_str(
                "no login with the new credential is recorded. A client that has used the old one stays connected, and cannot return.",
            ),
            Self::PlaceholderPassword => f.write_str(
                "the password is a placeholder that was not filled in, so others can guess it. Set another one.",
            ),
            Self::UnseenCharacters => f.write_str(
                "the name begins or ends with a space, or has an invisible character. A client must send that too. \
                 If it was pasted by mistake, delete the user and type the name again.",
            ),
            Self::Denial(group, cause) => cause.describe(group, f),
            Self::LateRule { earlier, denial } => write!(f, "`{earlier}` is checked before `{denial}`. Put the denial first."),
            Self::GroupWithoutRules { group, namespace, similar } => {
                write!(f, "the group `{group}` has no rules, so it has no effect.")?;
                match similar {
                    Some(similar) => write!(f, " Did you mean `{similar}`?"),
                    None if namespace.is_empty() => Ok(()),
                    None => write!(f, " The namespace `{namespace}` has its own groups."),
                }
            }
            Self::Twin { database: Some(id), gap } => write!(f, "the user of this name in `{id}` {gap}"),
            Self::Twin { database: None, gap } => write!(f, "the user of this name in another authenticator {gap}"),
        }
    }
}

impl fmt::Display for TwinGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogsIn => f.write_str("is unchanged, and can still log in.")?,
            Self::KeepsPassword => f.write_str("is unchanged, and can still log in as before.")?,
            Self::MayKeepPassword => return f.write_str("can still log in as before, unless you have rotated it too."),
            Self::NeedsNoUser => {
                return f.write_str("can still log in. Disable it: its certificate also works without a user.");
            }
            Self::OnlyDisabled => {
                return f.write_str("must stay disabled, because its certificate also works without a user.");
            }
            Self::Returns => {
                f.write_str("is unchanged. It is blocked now, but can log in as before when that ends.")?
            }
            Self::KeepsRights => f.write_str("keeps its rights.")?,
            Self::Denial(group) => {
                return write!(
                    f,
                    "can still use topics that `{group}` denies. Check its groups and rules."
                );
            }
        }
        f.write_str(" Repeat the change there.")
    }
}

impl Override {
    fn describe(&self, group: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoMember => write!(f, "the user is not in the group `{group}`."),
            Self::NoDenial => write!(f, "the group `{group}` denies nothing."),
            Self::Superuser => write!(f, "a superuser can still use the topics that `{group}` denies."),
            Self::OwnRules => write!(
                f,
                "the user's own rules come first, and allow topics that `{group}` denies."
            ),
            Self::RuleSource => write!(
                f,
                "a rule source comes first, and can allow topics that `{group}` denies."
            ),
            Self::NameRules => write!(
                f,
                "the rules of its user name or client ID come first, and allow topics that `{group}` denies."
            ),
            Self::AnyClientId => write!(
                f,
                "the device can choose a client ID whose rules allow topics that `{group}` denies. Give the user a client ID."
            ),
            Self::EarlierGroup(earlier) => write!(
                f,
                "the group `{earlier}` comes first, and allows topics that `{group}` denies. Put `{group}` first."
            ),
        }
    }
}
