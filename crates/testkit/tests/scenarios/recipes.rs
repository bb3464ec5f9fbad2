//! Pages of the manual, run as printed with the real programs of others. Each test starts its own
//! servers, in namespaces of its own.

/// A module with a test for each of these programs in a folder of `tests`.
macro_rules! programs {
    ($module:ident, $folder:literal: $($name:ident)+) => {
        mod $module {$(
            #[test]
            fn $name() {
                super::run($folder, concat!(stringify!($name), ".py"));
            }
        )+}
    };
}

programs!(emulator, "emulator": other_sdks suites);
programs!(engines, "engines": clickhouse cosign gocryptfs mongodb postgresql spark);
programs!(more_clients, "more-clients": aws_cli_2 calling_less firefox_console java_sdk vault_seal);

fn run(folder: &str, program: &str) {
    if !rustix::process::geteuid().is_root() {
        return strongroom_testkit::skip("namespaces need root");
    }
    if let Some(programs) = crate::programs::Programs::install_from(folder) {
        programs.run_alone(program);
    }
}
