//! The manual's queries for the tables of EMQX 4 and VerneMQ, on real PostgreSQL. The rows follow the manuals of both brokers.

use anyhow::Result;
use cluster_tests::calls::create_authenticator;
use cluster_tests::conformance::Server as _;
use cluster_tests::manual::Page;
use cluster_tests::servers::PostgreSql;
use cluster_tests::wait_for;
use serde_json::json;

use crate::api::json_api::start;

const TABLES: &str = r#"
CREATE TABLE mqtt_acl (id serial, allow int, ipaddr varchar(60), username varchar(100), clientid varchar(100), access int, topic varchar(100));
INSERT INTO mqtt_acl (allow, ipaddr, username, clientid, access, topic) VALUES
    (1, NULL, '$all', NULL, 1, 'news/#'), (0, NULL, '$all', NULL, 1, 'news/secret'), (1, NULL, 'ann', NULL, 2, 'up/%c'),
    (1, NULL, NULL, 'c1', 3, 'by-id'), (1, '10.0.0.1', NULL, NULL, 3, 'by-address'), (1, NULL, 'ann', 'c2', 3, 'both');
CREATE TABLE vmq_auth_acl (mountpoint varchar(10), client_id varchar(128), username varchar(128), publish_acl json, subscribe_acl json);
INSERT INTO vmq_auth_acl VALUES
    ('', 'c1', 'ann', '[{"pattern": "up/%c"}, {"pattern": "small", "max_payload_size": 8}, {"pattern": "%m/a"}]', '[{"pattern": "news/+"}]'),
    ('other', 'c1', 'ann', '[{"pattern": "both"}]', NULL);
GRANT SELECT ON mqtt_acl, vmq_auth_acl TO portcullis
"#;

/// Each question, and whether EMQX 4 and VerneMQ allow it.
const QUESTIONS: [(&str, [bool; 2]); 11] = [
    ("ann --client-id c1 publish up/c1", [true, true]),
    ("ann --client-id c1 subscribe up/c1", [false, false]),
    ("ann --client-id c2 publish up/c2", [true, false]),
    ("ann --client-id c1 subscribe news/a", [true, true]),
    ("ann --client-id c1 subscribe news/secret", [false, true]),
    ("bob --client-id c1 publish by-id", [true, false]),
    (
        "bob --client-id c3 --peer-host 10.0.0.1 publish by-address",
        [true, false],
    ),
    ("ann --client-id c2 publish both", [true, false]),
    ("ann --client-id c1 publish both", [false, false]),
    ("ann --client-id c1 publish small", [false, false]),
    ("ann --client-id c1 publish %m/a", [false, false]),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_queries_of_the_manual_read_the_tables_of_emqx_4_and_vernemq() -> Result<()> {
    let ((cluster, shell, ..), postgresql) = tokio::try_join!(start(), PostgreSql::start())?;
    postgresql.execute(TABLES).await?;
    let admin = cluster.client(1).await?;
    let page = Page::read("docs/rule-sources.md")?;
    for (column, heading) in ["The table of EMQX 4", "The table of VerneMQ"].into_iter().enumerate() {
        let chain = format!("table-{column}");
        let mut settings = postgresql.settings();
        settings["query"] = page.code(heading, "sql").into();
        let source = json!({"chain": chain, "mechanism": "rules", "backend": "postgresql", "settings": settings});
        cluster_tests::calls::create_built_in(&admin, json!({"chain": chain})).await?;
        create_authenticator(&admin, source).await?;
        let allows = async |question: &str| {
            let output = shell
                .run(&format!("authorize --listener {chain} --username {question}"))
                .await?;
            anyhow::Ok(output.status.code())
        };
        wait_for("the source", async || {
            Ok((allows(QUESTIONS[0].0).await? == Some(0)).then_some(()))
        })
        .await?;
        for (question, is_allowed) in QUESTIONS {
            let expected = i32::from(!is_allowed[column]);
            assert_eq!(allows(question).await?, Some(expected), "{heading}: {question}");
        }
    }
    cluster.passed()
}
