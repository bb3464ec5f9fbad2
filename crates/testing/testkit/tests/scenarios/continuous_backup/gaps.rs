//! Every reader of the audit log sees a restore or a fork as a gap.

use strongroom_wire::v1::{TailEventsRequest, TailEventsResponse};

use super::*;

impl Site {
    /// Returns the first page of a stream that resumes after `last`, or that starts at the end.
    async fn tail(&self, last: Option<&TailEventsResponse>) -> TailEventsResponse {
        let request = TailEventsRequest {
            from_end: last.is_none(),
            from_sequence: last.map_or(0, |it| it.next_sequence),
            position: last.map(|it| it.position.clone()).unwrap_or_default(),
            ..<_>::default()
        };
        let stream = self.administrator().audit().tail_events(request).await.unwrap();
        stream.into_inner().message().await.unwrap().unwrap()
    }

    /// Checks that each report is incomplete because of `cause`, and that none is about a later time.
    async fn reports_say(&self, cause: &str) {
        let exposure = "audit exposure --user root --since";
        for (line, code) in [
            (exposure, 3),
            ("changes --since", 3),
            ("audit list --all --since", 0),
            ("audit stats --since", 0),
        ] {
            let said = self.says(&format!("{line} 1h"), code, cause);
            assert!(!said.contains("is clean"), "{said}");
        }
        self.says("audit tail", 0, cause);
        let listed = self.try_json("audit list --all").unwrap();
        assert!(
            listed["complete"] == false && listed["gaps"].to_string().contains(cause),
            "{listed}"
        );

        self.create_key().await;
        let now = jiff::Timestamp::now() + Duration::from_millis(1);
        self.create_key().await;
        for line in [exposure, "changes --since", "audit list --since"] {
            assert!(!self.says(&format!("{line} {now}"), 0, "").contains(cause));
        }
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_rollback_is_a_gap_that_outlasts_its_acknowledgement_and_a_restore_is_another() {
        let site = Site::new(watchful("gaps")).await;
        site.protect("PLACE");
        let (first, images) = (site.branch(), site.take_images().await);
        let early = site.tail(None).await;
        for _ in 0..20 {
            site.encrypt(&site.tenant.key_id).await;
        }
        site.create_key().await;
        let seen = site.tail(None).await;
        assert!(site.tail(Some(&seen)).await.gaps.is_empty());

        site.roll_back(&images).await;
        site.has_left(&first).await;
        site.says("backup acknowledge-fork", 0, "");
        site.reports_say(&format!("restore the branch {first}")).await;
        let resumed = site.tail(Some(&seen)).await;
        assert!(resumed.events[0].sequence <= early.next_sequence, "{resumed:?}");
        assert!(resumed.gaps.iter().any(|gap| gap.message.contains("rolled back, and uses")));

        let (live, point) = (site.branch(), site.last_event().await);
        site.create_key().await;
        let seen = site.tail(None).await;
        let site = site.lose().await;
        site.says(&format!("backup restore PLACE --branch {live} --until {point} --yes"), 0, "");
        site.cluster.unseal_all().await.unwrap();
        site.reports_say("was restored at event").await;
        site.says("changes --since 1h", 3, "have forked");
        let resumed = site.tail(Some(&seen)).await;
        assert_eq!(
            (resumed.events[0].sequence, &*resumed.events[0].operation),
            (point + 1, "RestoreBackup")
        );
        site.cluster.finish().await.unwrap();
    }
}
