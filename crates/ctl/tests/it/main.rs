//! The program without servers. `cargo xtask deploy packages` holds a ceremony with it.

use std::process::Command;

#[test]
fn a_command_of_a_server_names_the_program_that_has_it() {
    let output = Command::new(env!("CARGO_BIN_EXE_strongroomctl")).arg("server").output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("needs the whole program"));
}
