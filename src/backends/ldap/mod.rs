//! LDAP: users in a directory.

mod ber;
mod connection;
mod entry;
mod groups;
mod locks;
mod lookup;
mod names;
mod probe;
mod query;
mod settings;

#[cfg(test)]
mod tests;

pub(super) use self::settings::LdapSettings;
