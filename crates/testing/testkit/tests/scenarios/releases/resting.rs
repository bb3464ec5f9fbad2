//! Keys that could not be used when the fixture was written: disabled, pending deletion, or without
//! material. The material of some may have expired by now.

use std::time::Duration;

use strongroom_testkit::{
    Caller, ExplainFailure as _, StatusExt as _,
    fixture::{As, Resting, import},
    wait,
};
use strongroom_wire::v1::{
    CancelKeyDeletionRequest, DeleteImportedKeyMaterialRequest, KeySpec, KeyState,
};

use super::site::OpenedFixture;

const PATIENCE: Duration = Duration::from_mins(1);
/// For keys that never had any.
const MATERIAL: [u8; 32] = [7; 32];

impl OpenedFixture {
    /// Brings each such key to life, and uses it as then.
    pub(super) async fn wakes_what_rests(&self) {
        let administrator = self.caller(1, As::Administrator);
        let mut states = Vec::new();
        for key in &self.fixture.resting {
            states.push(self.state_of(administrator, key).await);
            self.wake(administrator, key).await;
            self.repeat(&key.uses).await;
            let state = administrator.key_state(&key.key_id).await.unwrap();
            assert_eq!(state, KeyState::Enabled, "{}", key.key_id);
        }
        for state in [KeyState::Disabled, KeyState::PendingDeletion, KeyState::PendingImport] {
            assert!(states.contains(&state), "no key was {state:?}");
        }
    }

    /// Unchanged, unless its material has expired.
    async fn state_of(&self, administrator: &Caller, key: &Resting) -> KeyState {
        let now = self.cluster.node(1).status().await.unwrap().cluster_time_ms;
        let ended = key.valid_to_ms != 0 && key.valid_to_ms < now;
        let expected = if ended { KeyState::PendingImport } else { named(&key.state) };
        wait::until("a key is in its state", PATIENCE, || async {
            let state = administrator.key_state(&key.key_id).await?;
            anyhow::ensure!(state == expected, "{state:?} and not {expected:?}");
            Ok(state)
        })
        .await
        .unwrap()
    }

    async fn wake(&self, administrator: &Caller, key: &Resting) {
        let key_id = || key.key_id.clone();
        let state = administrator.key_state(&key.key_id).await.unwrap();
        if state == KeyState::Enabled {
            // Its material has an end: given back before it comes.
            self.repeat(&key.uses).await;
            let request = DeleteImportedKeyMaterialRequest {
                key_id: key_id(),
                key_material_id: String::new(),
            };
            administrator.keys().delete_imported_key_material(request).await.unwrap();
        }
        for call in &key.uses {
            let refusal = call.replay(self.caller(2, call.role)).await.unwrap_err();
            let expected =
                if state == KeyState::Disabled { "KEY_DISABLED" } else { "KEY_STATE_INVALID" };
            assert_eq!(refusal.reason(), expected);
        }
        if state == KeyState::PendingDeletion {
            let request = CancelKeyDeletionRequest { key_id: key_id() };
            administrator.keys().cancel_key_deletion(request).await.explain("cancel").unwrap();
        }
        if let Some(material) = &key.material {
            let material = if material.0.is_empty() { &MATERIAL[..] } else { &material.0 };
            let spec = KeySpec::SymmetricDefault;
            import(administrator, &key.key_id, spec, material, 0, false).await.unwrap();
        } else {
            administrator.set_enabled(&key.key_id, true).await.unwrap();
        }
    }
}

fn named(state: &str) -> KeyState {
    KeyState::from_str_name(state).unwrap_or_else(|| panic!("no state {state}"))
}
