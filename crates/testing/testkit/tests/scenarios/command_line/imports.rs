//! Key material that people bring.

use std::process::Command;

use data_encoding::BASE64;

use super::{algorithms::Program, call::field};

impl Program<'_> {
    pub(super) async fn imports_material(&self) {
        let administrator = ["--profile", "administrator", "key"];
        let call = |arguments: &[&str]| self.call(&[&administrator[..], arguments].concat());
        let create = ["create", "--origin", "external", "--tag", "from=outside"];
        let made = call(&create).prints().await;
        let key = field(&made["key_metadata"], "key_id");
        assert_eq!(field(&made["key_metadata"], "key_state"), "PendingImport");

        self.openssl(&["rand", "-out", "material.bin", "32"]);
        self.site.learn("imported material", &self.site.read("material.bin"));
        self.openssl(&["rand", "-out", "short.bin", "31"]);
        call(&["import", key, "short.bin"]).refused("can't import short.bin").await;
        let import = ["import", key, "material.bin", "--duration", "90d"];
        let imported = call(&import).prints().await;
        let id = field(&imported, "key_material_id");
        let blob = self.call(&["encrypt", "--key-id", key, "--out", "imported.blob"]);
        blob.with_input(b"of the owner").succeeds().await;

        let deleted = call(&["delete-material", key]).prints().await;
        assert_eq!(field(&deleted, "key_material_id"), id);
        let decrypt = ["decrypt", "--in", "imported.blob"];
        self.call(&decrypt).refused("KEY_STATE_INVALID: ").await;
        call(&["import", key, "short.bin"]).refused("").await;

        // For a machine that is not connected.
        let parameters = ["import-parameters", key, "--algorithm", "RSAES_OAEP_SHA_256"];
        let to = ["--wrapping-key-spec", "RSA_2048", "--out", "parameters"];
        let parameters = [&parameters[..], &to].concat();
        call(&parameters).succeeds().await;
        call(&parameters).refused("").await;
        self.openssl(&[
            "pkeyutl",
            "-encrypt",
            "-pubin",
            "-inkey",
            "parameters/wrapping-key.pem",
            "-in",
            "material.bin",
            "-out",
            "wrapped.bin",
            "-pkeyopt",
            "rsa_padding_mode:oaep",
            "-pkeyopt",
            "rsa_oaep_md:sha256",
            "-pkeyopt",
            "rsa_mgf1_md:sha256",
        ]);
        // As it comes through a messenger.
        let token = BASE64.encode(&self.site.read("parameters/import-token.bin"));
        self.site.write_private("import-token.txt", token.as_bytes());
        let import = ["import", key, "--wrapped", "wrapped.bin"];
        let import = [&import[..], &["--import-token", "import-token.txt"]].concat();
        assert_eq!(field(&call(&import).prints().await, "key_material_id"), id);
        call(&import).refused("INVALID_IMPORT_TOKEN: ").await;
        assert_eq!(self.call(&decrypt).succeeds().await.stdout, b"of the owner");

        self.openssl(&["rand", "-out", "next.bin", "32"]);
        call(&["import", key, "next.bin"]).refused("INCORRECT_KEY_MATERIAL: ").await;
        call(&["import", key, "next.bin", "--new", "--description", "2027"]).succeeds().await;
        call(&["rotate", key]).succeeds().await;
        let listed = call(&["rotations", key]).prints().await;
        assert_eq!(listed["rotations"][1]["import"]["key_material_description"], "2027");
        assert_eq!(self.call(&decrypt).succeeds().await.stdout, b"of the owner");
        self.imports_private_keys().await;
    }

    /// In each of the forms that OpenSSL writes.
    async fn imports_private_keys(&self) {
        let generate = ["genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"];
        self.openssl(&[&generate[..], &["-out", "private.pem"]].concat());
        self.openssl(&["pkey", "-in", "private.pem", "-outform", "DER", "-out", "private.der"]);
        self.openssl(&["ec", "-in", "private.pem", "-out", "older.pem"]);
        let administrator = ["--profile", "administrator", "key"];
        let create = ["create", "--origin", "EXTERNAL", "--spec", "ECC_NIST_P256"];
        let create = [&administrator[..], &create, &["--usage", "SIGN_VERIFY"]].concat();
        let made = self.call(&create).prints().await;
        let key = field(&made["key_metadata"], "key_id");
        for file in ["private.pem", "private.der", "older.pem"] {
            let import = [&administrator[..], &["import", key, file]].concat();
            self.call(&import).succeeds().await;
        }
        self.openssl(&["pkey", "-in", "private.pem", "-pubout", "-out", "public.pem"]);
        let public = self.call(&["key", "public-key", key]).succeeds().await;
        assert_eq!(public.stdout, self.site.read("public.pem"));
    }

    fn openssl(&self, arguments: &[&str]) {
        let run = Command::new("openssl").args(arguments).current_dir(&self.site.folder).output();
        let output = run.unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "openssl {}: {errors}", arguments.join(" "));
    }
}
