//! The applied state in memory and in sled, and the only way to change it.

pub(crate) mod blocks;
pub(crate) mod data_dir;
pub(crate) mod database;
pub(crate) mod fork;
pub(crate) mod group_index;
pub(crate) mod key;
pub(crate) mod transaction;
pub(crate) mod user_index;
pub(crate) mod value;
pub(crate) mod view;
pub(crate) mod write_behind;
pub(crate) mod writer;
