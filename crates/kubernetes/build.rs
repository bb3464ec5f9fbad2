//! Compiles `kms.proto` without `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=kms.proto");
    let files = protox::compile(["kms.proto"], ["."])?;
    Ok(tonic_prost_build::configure().build_client(false).compile_fds(files)?)
}
