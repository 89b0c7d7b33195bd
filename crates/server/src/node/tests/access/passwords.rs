//! The calls that set, import, list and delete passwords.

use super::*;
use crate::node::tests::console::log;

const PASSWORD: &str = "correct-horse-battery";

fn set(mechanism: i32, password: &str, iterations: Option<i32>) -> Vec<u8> {
    let credential = iterations.map(|iterations| v1::ScramCredential {
        salt: vec![1_u8; 16].into(),
        iterations,
        stored_key: vec![2_u8; 32].into(),
        server_key: vec![3_u8; 32].into(),
    });
    let (principal, password) = ("alice".to_owned(), password.to_owned());
    v1::SetPasswordRequest { principal, mechanism, password, credential }.encode_to_vec()
}

fn delete(mechanism: i32) -> Vec<u8> {
    v1::DeletePasswordRequest { principal: "alice".to_owned(), mechanism }.encode_to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_change_per_mechanism_and_never_appear_in_errors_or_the_log() {
    const SET: &str = "Admin/SetPassword";
    const DELETE: &str = "Admin/DeletePassword";
    log::capture();
    let position = log::position();
    let (dev, admin) = strict(AuthMode::Required).await;
    let guest = token(&dev.node.broker, "password-guest", None).await;
    // The last column lists the mechanisms and iterations after the call.
    for (caller, call, request, expected, stored) in [
        (&guest, SET, set(0, PASSWORD, None), Code::PermissionDenied, vec![]),
        (&admin, SET, set(0, "", None), Code::InvalidArgument, vec![]),
        (&admin, SET, set(3, PASSWORD, None), Code::Unimplemented, vec![]),
        (&admin, SET, set(1, PASSWORD, Some(4096)), Code::InvalidArgument, vec![]),
        (&admin, SET, set(0, "", Some(4096)), Code::InvalidArgument, vec![]),
        (&admin, SET, set(1, "", Some(4095)), Code::InvalidArgument, vec![]),
        (&admin, SET, set(2, "", Some(4096)), Code::InvalidArgument, vec![]),
        (&admin, SET, set(0, PASSWORD, None), Code::Ok, vec![(1, 4096), (2, 4096)]),
        (&admin, SET, set(1, "", Some(8192)), Code::Ok, vec![(1, 8192), (2, 4096)]),
        (&admin, DELETE, delete(1), Code::Ok, vec![(2, 4096)]),
        (&admin, DELETE, delete(1), Code::NotFound, vec![(2, 4096)]),
        (&admin, DELETE, delete(0), Code::Ok, vec![]),
        (&admin, DELETE, delete(0), Code::NotFound, vec![]),
    ] {
        let status = ask(&dev.channel, Some(caller), call, &request).await.err();
        assert_eq!(status.as_ref().map_or(Code::Ok, |status| status.code()), expected, "{status:?}");
        assert!(!format!("{status:?}").contains(PASSWORD));
        let listed = ask(&dev.channel, Some(&admin), "Admin/ListPasswords", &[]).await.unwrap();
        let listed = v1::ListPasswordsResponse::decode(&listed[..]).unwrap().passwords;
        let listed: Vec<_> = listed.iter().map(|one| (one.mechanism, one.iterations)).collect();
        assert_eq!(listed, stored);
    }
    let text = log::since(position);
    assert!(text.contains("principal=password-guest call="), "the denial is audited");
    assert!(!text.contains(PASSWORD));
    dev.node.stop().await;
}
