//! The entry of the fuzz target.

use portcullis_backends::acl_conf::{AclFile, parse_terms};

use super::{acl, archive, binary_term, hocon, mnesia};

/// Gives the bytes to each reader. Returns the names of the readers that have accepted them.
pub fn read_every_format(bytes: &[u8]) -> Vec<&'static str> {
    let text = String::from_utf8_lossy(bytes);
    let terms = parse_terms(&text)
        .unwrap_or_default()
        .into_iter()
        .map(|parsed| parsed.term);
    for term in terms.chain(binary_term::decode(bytes).ok()) {
        let _ = acl::convert_stored_rule(&term, "", &mut Vec::new());
    }
    let archive = archive::read(bytes, &mut |_, file| {
        // Only some files of an archive are tables.
        let _ = mnesia::read_rows(file, &mut |_, _| Ok(()));
        Ok(())
    });
    let readers = [
        hocon::parse(&text).is_ok().then_some("HOCON"),
        AclFile::read(&text, "").is_ok().then_some("acl.conf"),
        mnesia::read_rows(bytes, &mut |_, _| Ok(())).is_ok().then_some("Mnesia"),
        archive.is_ok().then_some("archive"),
    ];
    readers.into_iter().flatten().collect()
}
