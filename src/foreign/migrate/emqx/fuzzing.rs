//! The entry of the fuzz target.

use super::{acl, archive, erlang_source, hocon, mnesia, term};

/// Gives the bytes to each reader.
pub fn read_every_format(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = hocon::parse(&text);
    let terms = erlang_source::parse(&text)
        .unwrap_or_default()
        .into_iter()
        .map(|parsed| parsed.term);
    for term in terms.chain(term::decode(bytes).ok()) {
        let _ = acl::convert_rule(&term, "", &mut Vec::new());
    }
    let _ = mnesia::read_rows(bytes, &mut |_, _| Ok(()));
    let _ = archive::read(bytes, &mut |_, file| mnesia::read_rows(file, &mut |_, _| Ok(())));
}
