//! Plans the sites. `apply` never deletes one, because that would stop a whole plant and must show what the site has held.

use std::collections::BTreeSet;

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{Difference, Site};
use portcullis_model::auth::Feature;
use portcullis_model::fields::{Violation, exact_duration};
use portcullis_store::Role;
use portcullis_store::command::{self, DeclaredObject};
use portcullis_store::sites::SiteTerms;

use super::plan::{LastChange, ObjectChange, Plan};
use crate::admin::access::op;
use crate::admin::context::handle::FINALISED;
use crate::admin::error::AdminError;
use crate::admin::sites::definitions::{check_terms, terms_of};

/// The changes of this many sites fit into one entry of the log.
const MAX_CHANGED_SITES: usize = 2000;
/// The sites of one file mostly have the same warnings.
const MAX_SITES_WITH_WARNINGS: usize = 3;

impl Plan<'_> {
    /// Call this after the chains are planned, because a site can name their new authenticators.
    pub(super) fn sites(&mut self, sites: &[Site]) -> Result<(), AdminError> {
        if !sites.is_empty() && !self.service.context.store.has(Feature::Sites) {
            return Err(AdminError::Precondition(format!("sites need {FINALISED}")));
        }
        let first_step = self.steps.len();
        let mut names = BTreeSet::new();
        for (at, site) in sites.iter().enumerate() {
            let path = format!("sites[{at}]");
            if !names.insert(site.name.as_str()) {
                self.refuse(&path, [Violation::new("name", "is there twice")]);
            }
            let changed = self.steps.len() - first_step;
            if changed > MAX_CHANGED_SITES {
                let why = format!("can have at most {MAX_CHANGED_SITES} changes at once");
                return Err(AdminError::invalid("sites", why));
            }
            self.site(&path, &site.name, terms_of(site), changed < MAX_SITES_WITH_WARNINGS)?;
        }

        let mut stored = self.service.context.store.sites();
        stored.retain(|site| !names.contains(site.name.as_str()));
        if self.request.prune
            && let Some(first) = stored.first()
        {
            self.warnings.push(format!(
                "the files lack {} of the sites, such as `{}`. They stay until you run `portcullis site delete`",
                stored.len(),
                first.name
            ));
        }
        Ok(())
    }

    fn site(&mut self, path: &str, name: &str, terms: SiteTerms, has_warnings: bool) -> Result<(), AdminError> {
        let service = self.service;
        let old = service.context.store.site(name);
        let old_terms = old.as_ref().map(|old| &old.terms);
        // A deleted site counts as the last change, so that old files do not bring it back in silence.
        let newest = service
            .context
            .store
            .sites_named(name)
            .into_iter()
            .max_by_key(|site| site.revision);
        let recorded = newest.unwrap_or_default();
        let object = DeclaredObject::Site(name.to_owned());
        let last = LastChange {
            is_deletion: old.is_none(),
            revision: recorded.revision,
            at: recorded.updated_at,
            by: recorded.updated_by,
            applied_at: service.context.store.site_applied_at(name),
            last_match: service.context.store.last_match(&object),
        };
        if old_terms == Some(&terms) {
            if service.history.role_of(self.call.options.by.name()) == Some(Role::Admin) {
                self.add_match(object, &last);
            }
            return Ok(());
        }

        service.context.require_also(self.call, op::ManageSites)?;
        self.refuse(path, check_terms(name, &terms, old_terms, &self.after));
        if has_warnings {
            let mut warnings = service.centre.site_warnings(name, &terms, &self.after);
            if old.is_none() {
                warnings.push(format!("it gets its token from `portcullis site rotate {name}`"));
            }
            self.warnings
                .extend(warnings.iter().map(|warning| format!("site `{name}`: {warning}")));
        }
        let differences = differences(old_terms, &terms);
        let site = name.to_owned();
        let (action, command) = if old.is_some() {
            (Action::Update, command::UpdateSite { name: site, terms }.into())
        } else {
            let command = command::CreateSite {
                name: site,
                terms,
                key: None,
                cluster_id: service.context.own_cluster_id(),
            };
            (Action::Create, command.into())
        };
        let planned = ObjectChange {
            action,
            name: format!("site `{name}`"),
            path,
            differences,
            command,
        };
        self.add(planned, &last);
        Ok(())
    }
}

fn differences(old: Option<&SiteTerms>, new: &SiteTerms) -> Vec<Difference> {
    let values = |terms: &SiteTerms| {
        [
            terms.scope.chain.clone(),
            terms.scope.namespace.clone().unwrap_or_default(),
            terms.scope.groups.join(", "),
            terms.secrets_of.join(", "),
            exact_duration(terms.max_offline()),
        ]
    };
    let fields = ["chain", "namespace", "groups", "secrets_of", "max_offline"];
    let pairs = old.map(values).unwrap_or_default().into_iter().zip(values(new));
    let changed = fields
        .into_iter()
        .zip(pairs)
        .filter(|(_, (before, after))| before != after);
    changed
        .map(|(field, (before, after))| Difference {
            field: field.to_owned(),
            before,
            after,
        })
        .collect()
}
