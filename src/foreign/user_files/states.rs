//! The words with which a sheet says whether a user may log in.

const ACTIVE: &str = "\
    active enable enabled authorized authorised activated unlocked unblocked allowed valid approved inservice inuse \
    aktiv aktiviert freigegeben gültig actif activé activo activa habilitado ativo attivo actief активен 正常 启用 有効";
const BLOCKED: &str = "\
    inactive notactive disabled deactivated locked lockedout blocked suspended revoked banned expired invalid denied \
    deleted archived retired terminated decommissioned deprovisioned outofservice cancelled canceled scrapped stolen \
    lost inaktiv deaktiviert gesperrt abgelaufen ungültig gelöscht inactif désactivé bloqué verrouillé révoqué \
    expiré supprimé suspendu inactivo inactiva deactive disable disallowed rejected removed closed frozen \
    blacklisted quarantined desactivado desativado disabilitato sospeso deshabilitado bloqueado suspendido inativo \
    inattivo bloccato inactief geblokkeerd заблокирован отключен 禁用 停用 無効";
/// No longer text is one of these words.
const MAX_STATE_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserState {
    Active,
    Blocked,
}

impl UserState {
    /// Ignores letter case, spaces, dashes and underscores.
    pub fn of(text: &str) -> Option<Self> {
        let text = text.trim();
        if text.len() > MAX_STATE_BYTES {
            return None;
        }
        let word = text.to_lowercase().replace([' ', '-', '_'], "");
        let is_in = |words: &str| words.split(' ').any(|known| known == word);
        if is_in(BLOCKED) {
            return Some(Self::Blocked);
        }
        is_in(ACTIVE).then_some(Self::Active)
    }
}
