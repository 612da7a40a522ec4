//! Compares texts and lists that are often empty, where each login does that.
//!
//! An empty `String` or `Vec` points to no memory, and `==` passes that pointer to `memcmp`. On processors with AVX-512, glibc
//! then reads it with a mask. That takes about 140 ns, and a comparison of real bytes takes 2.

/// Does the same as `==`.
pub fn is_same<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one.len() == other.len() && (one.is_empty() || one == other)
}

/// Does the same as `==`.
pub fn is_same_text(one: &str, other: &str) -> bool {
    is_same(one.as_bytes(), other.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_is_that_of_the_operator() {
        let texts = ["", "a", "b", "ab"];
        for one in texts {
            for other in texts {
                assert_eq!(is_same_text(one, other), one == other, "{one:?} and {other:?}");
            }
        }
    }
}
