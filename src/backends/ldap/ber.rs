//! Reads and writes the elements of BER, the encoding of LDAP messages (RFC 4511, section 5.1).

// Tags of BER elements.
pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const ENUMERATED: u8 = 0x0a;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

/// If the first byte of a length has this bit, its other bits count the bytes that hold the length.
const LONG_LENGTH: u8 = 0x80;

#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) struct BerElement<'m> {
    pub(super) tag: u8,
    pub(super) content: &'m [u8],
}

/// Encodes an element.
pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[tag, LONG_LENGTH + 4], &length[..], content].concat()
}

/// Splits off the first element, if it is complete.
pub(super) fn next_element<'m>(rest: &mut &'m [u8]) -> Option<BerElement<'m>> {
    let (&tag, mut after) = rest.split_first()?;
    let length = next_length(&mut after)?;
    let content = after.split_off(..length)?;
    *rest = after;
    Some(BerElement { tag, content })
}

fn next_length(rest: &mut &[u8]) -> Option<usize> {
    let first = *rest.split_off_first()?;
    if first < LONG_LENGTH {
        return Some(usize::from(first));
    }
    let mut length = 0_usize;
    for byte in rest.split_off(..usize::from(first - LONG_LENGTH))? {
        length = length.checked_mul(256)?.checked_add(usize::from(*byte))?;
    }
    Some(length)
}

/// Splits off an element with this tag, and returns its content.
pub(super) fn expect<'m>(rest: &mut &'m [u8], tag: u8) -> Option<&'m [u8]> {
    let element = next_element(rest)?;
    if element.tag != tag {
        return None;
    }
    Some(element.content)
}

#[cfg(test)]
mod tests {
    use super::{BerElement, next_element};

    #[test]
    fn elements_end_where_their_length_says() {
        let long = [&[4, 0x82, 1, 0][..], &[7; 256]].concat();
        let two = [&[2, 1, 5][..], &long].concat();
        let mut rest = &*two;
        assert_eq!(next_element(&mut rest), Some(BerElement { tag: 2, content: &[5] }));
        assert_eq!(
            next_element(&mut rest),
            Some(BerElement {
                tag: 4,
                content: &[7; 256]
            })
        );
        for incomplete in [
            &[][..],
            &[4],
            &[4, 1],
            &[4, 0x82, 1],
            &[4, 0x89, 1, 1, 1, 1, 1, 1, 1, 1, 1],
            &long[..99],
        ] {
            assert_eq!(next_element(&mut &*incomplete), None, "{incomplete:?}");
        }
    }
}
