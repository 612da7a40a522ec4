//! Shows and unlocks the addresses that have sent too many wrong passwords.

use portcullis_backends::{LimitedAddress, limited_network};
use portcullis_client::pb::v1::finding::Severity;
use portcullis_client::pb::v1::{Finding, UnlockAddressResponse};
use portcullis_model::auth::{network_name, parse_network};

use super::service::DiagnosisService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::audit;

/// `doctor` names at most this many addresses.
const MAX_NAMED: usize = 3;

impl DiagnosisService {
    /// The addresses that have been over their limit in the last 10 minutes, unless they have no limit now.
    pub fn list_limited_addresses(&self, _: &Call<op::ListLimitedAddresses>) -> Vec<LimitedAddress> {
        self.limited_addresses()
    }

    fn limited_addresses(&self) -> Vec<LimitedAddress> {
        let settings = self.context.store.settings();
        if settings.guess_limit.address == 0 {
            return Vec::new();
        }
        let mut addresses = self.context.guesses.limited_addresses(settings.guess_limit);
        addresses.retain(|address| {
            !settings
                .exempt_networks
                .iter()
                .any(|exempt| exempt.contains(&address.network))
        });
        addresses
    }

    /// Gives an address its whole budget again. The locks of names stay.
    pub async fn unlock_address(
        &self,
        _: &Call<op::UnlockAddress>,
        address: &str,
    ) -> Result<UnlockAddressResponse, AdminError> {
        let given = parse_network(address).ok_or_else(|| AdminError::invalid("address", "must be an IP address"))?;
        let network = limited_network(given.addr());
        if !network.contains(&given) {
            let why =
                "must be one address, or a /64 of IPv6. For a whole network, see `portcullis address exempt --help`";
            return Err(AdminError::invalid("address", why));
        }
        let address = network_name(network);
        audit::annotate(|event| event.name.clone_from(&address));
        let was_limited = self
            .limited_addresses()
            .iter()
            .any(|limited| limited.network == network);
        let mut warnings = Vec::new();
        for tag in self.context.guesses.tags_of_address(network.addr()) {
            warnings.extend(self.directory.unlock(tag).await);
        }
        warnings.dedup();
        Ok(UnlockAddressResponse {
            address,
            was_limited,
            warnings,
        })
    }

    pub(super) fn check_limited_addresses(&self) -> Option<Finding> {
        let addresses = self.limited_addresses();
        if addresses.is_empty() {
            return None;
        }
        let named: Vec<_> = addresses
            .iter()
            .take(MAX_NAMED)
            .map(|address| network_name(address.network))
            .collect();
        let mut names = named.join(", ");
        if addresses.len() > MAX_NAMED {
            names += &format!(" and {} more", addresses.len() - MAX_NAMED);
        }
        let found = format!("too many wrong passwords have limited the new clients at {names} in the last 10 minutes");
        let advice = "See `portcullis address list`. For a site of your own, run `portcullis address unlock` or `portcullis address exempt`.";
        Some(Finding::new(Severity::Warning, "guesses", "addresses", found, advice))
    }
}
