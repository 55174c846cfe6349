//! Tests of push delivery receipts.

use std::time::Duration;

use orama_actors::database::SqlCaller;
use orama_actors::push::PushDefaults;
use orama_proto::RequestId;
use orama_proto::api::push::{Notification, Provider, RegisterDeviceRequest};

use crate::support::*;
use crate::upstream::Upstream;

#[test]
fn a_receipt_removes_an_unregistered_device_unless_it_has_registered_again() {
    run_in_actix_system(async {
        let expo = Upstream::start(|request| match &*request.line {
            "POST /send" if request.body.contains("[reinstalled]") => {
                (200, r#"{"data":{"status":"ok","id":"t-2"}}"#.into())
            }
            "POST /send" => (200, r#"{"data":{"status":"ok","id":"t-1"}}"#.into()),
            _ => {
                let unregistered =
                    r#"{"status":"error","details":{"error":"DeviceNotRegistered"}}"#;
                (
                    200,
                    format!(r#"{{"data":{{"t-1":{unregistered},"t-2":{unregistered}}}}}"#),
                )
            }
        })
        .await;
        let settings = Settings {
            push: PushDefaults {
                expo_url: Some(format!("{}/send", expo.url)),
                receipt_delay: Some(Duration::from_millis(500)),
                ..PushDefaults::default()
            },
            ..Settings::default()
        };
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path(), &settings).await;
        let platform = &node.platform;
        let shop = ns("shop");
        let id = RequestId::random();
        platform.admin().create_namespace(&id, &shop).await.unwrap();
        let caller = SqlCaller::new(&shop, &id);
        let register = async |name: &str| {
            let device = RegisterDeviceRequest {
                device_id: name.into(),
                provider: Provider::Expo,
                token: format!("ExponentPushToken[{name}]"),
                platform: None,
                app_version: None,
            };
            let registered = platform.push().register_device(caller, "ada", device);
            registered.await.unwrap();
        };
        register("reinstalled").await;
        register("removed").await;
        let call = Notification {
            title: "Bob calls".into(),
            ..Notification::default()
        };
        let report = platform.push().send(caller, "ada", &call).await.unwrap();
        assert!(report.ok && report.devices_succeeded == 2, "{report:?}");
        register("reinstalled").await;
        let devices = async || platform.push().devices(caller, "ada").await.unwrap();
        while devices().await.iter().any(|it| it.device_id == "removed") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(devices().await.len(), 1);
        assert_eq!(expo.take().last().unwrap().line, "POST /getReceipts");
        node.stop().await;
    });
}
