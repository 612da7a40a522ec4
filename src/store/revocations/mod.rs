//! Records which logins and rights a change has ended.

pub(crate) mod log;
pub(crate) mod rights_changes;
pub(crate) mod validity;

pub(crate) use self::log::record;
