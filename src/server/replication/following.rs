//! Starts and stops the follower of a site, as its leader and its centre change.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::Feature;
use portcullis_model::tasks::run_blocking;
use portcullis_store::WriteOptions;
use portcullis_store::sites::Following;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::follower::Follower;
use super::services::FollowerService;
use crate::admin::error::AdminError;
use crate::admin::own_copy::follow::follow_command;
use crate::admin::own_copy::settings::SiteSettings;

/// How often a node looks whether it must begin or end following.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl FollowerService {
    /// On the leader of a site, keeps the copy equal to its scope. `report_interval` is that of last logins.
    pub async fn keep_following(self: Arc<Self>, settings: SiteSettings, report_interval: Duration) {
        let mut ticks = interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let Some(following) = self.next_check(&mut ticks, &settings).await else {
                continue;
            };
            let since = following.since_revision;
            let is_replaced = async {
                while let Some(now) = self.next_check(&mut ticks, &settings).await
                    && now.since_revision == since
                {}
            };
            tokio::select! {
                () = Box::pin(Follower::run(&self, following, report_interval)) => {}
                () = is_replaced => {}
            }
        }
    }

    /// Returns the centre if this node must follow it now.
    async fn next_check(&self, ticks: &mut Interval, settings: &SiteSettings) -> Option<Following> {
        ticks.tick().await;
        // Each node counts the age from the moment at which it sees a state.
        let _age = self.own_copy.age_of_copy();
        let is_site = self.context.store.following().is_some() || !settings.centre.is_empty();
        if !is_site || !self.context.cluster.is_leader() || self.context.cluster.ready().is_err() {
            self.own_copy.set_settings_error(None);
            return None;
        }
        if !settings.centre.is_empty() {
            let error = self.follow_configured_centre(settings.clone()).await.err();
            self.own_copy.set_settings_error(error);
        }
        self.context.store.following().as_deref().cloned()
    }

    /// The files are read each time, so a new token needs no restart.
    async fn follow_configured_centre(&self, settings: SiteSettings) -> Result<(), String> {
        let request = run_blocking(move || settings.read()).await?;
        let follow = async {
            let command = follow_command(&request)?;
            if !self.own_copy.follows_as(&command) {
                self.context
                    .require_feature(Feature::Sites, "following a centre needs")
                    .await?;
                self.context.write(&WriteOptions::system(), command).await?;
            }
            Ok::<_, AdminError>(())
        };
        follow.await.map_err(|error| error.to_string())
    }
}
