//! The client with the options, output and exit codes of `tentacle_client`.

use crate::getopt::{self, Definition, Options, switch, value};
use crate::{Invocation, credentials, output, values};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use elpis_tentacle::client::{ClientConfig, Connection, Download, Proxy};
use elpis_tentacle::protocol::{Verb, zip};
use elpis_tentacle::tls::ClientTls;
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::Path;
use std::process::ExitCode;

const MAX_DOWNLOAD_BYTES: u64 = 1 << 30;

const OPTIONS: &[Definition] = &[
    value("-a", "address"),
    value("-b", "local_address"),
    switch("-c", "tls", "1"),
    value("-e", "certificate"),
    value("-f", "ca"),
    switch("-g", "get", "1"),
    switch("-h", "help", "1"),
    switch("--help", "help", "1"),
    value("-k", "key"),
    value("-p", "port"),
    switch("-q", "quiet", "1"),
    value("-r", "retries"),
    value("-t", "timeout"),
    switch("-v", "verbose", "1"),
    switch("-w", "passphrase", "1"),
    value("-x", "password"),
    value("-y", "proxy"),
    switch("-z", "compress", "1"),
];

pub(crate) fn main(invocation: Invocation<'_>) -> ExitCode {
    let mut is_quiet = false;
    let result = getopt::parse(OPTIONS, invocation.arguments).and_then(|(options, files)| {
        is_quiet = options.is_on("quiet");
        if options.is_on("help") {
            output::print(&format!("Usage: {} [OPTIONS] FILE...\n", invocation.name));
            output::print(include_str!("client_usage.txt").trim_end());
            return Ok(invocation.help_code);
        }
        run(&options, files).map(|()| ExitCode::SUCCESS)
    });
    result.unwrap_or_else(|error| {
        if !is_quiet {
            output::print_error(&format!("[err] {error:#}."));
        }
        ExitCode::FAILURE
    })
}

fn run(options: &Options, files: &[OsString]) -> Result<()> {
    let client = Client {
        config: config(options)?,
        compress: options.is_on("compress"),
        is_verbose: options.is_on("verbose"),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = if options.is_on("get") {
        runtime.block_on(client.fetch(files))
    } else {
        runtime.block_on(client.send(files))
    };
    // Do not wait for a name lookup that has timed out.
    runtime.shutdown_background();
    result
}

fn config(options: &Options) -> Result<ClientConfig> {
    ensure!(!options.is_on("passphrase"), credentials::NO_PASSPHRASE);
    ensure!(
        !options.is_on("tls") || options.get("certificate").is_none(),
        "-c means TLS without a certificate, so it cannot be combined with -e; omit one of them"
    );
    let identity = credentials::identity(("-e", options.get("certificate")), ("-k", options.get("key")))?;
    let authorities = credentials::authorities("-f", options.get("ca"))?;
    let uses_tls = options.is_on("tls") || identity.is_some() || authorities.is_some();
    let port = values::number("-p", options.get("port"), 1..=u16::MAX)?.unwrap_or(values::DEFAULT_PORT);
    let address = values::host_and_port(options.get("address").unwrap_or("127.0.0.1"), port);
    ensure!(!address.contains(char::is_whitespace), "invalid value for -a; use a host name or an IP address");
    let local_address = |text: &str| {
        text.parse().map_err(|_| anyhow!("invalid value for -b: {text}; use a local IP address"))
    };
    Ok(ClientConfig {
        tls: uses_tls.then_some(ClientTls { authorities, identity, server_name: None }),
        password: options.get("password").map(str::to_owned),
        proxy: options.get("proxy").map(proxy).transpose()?,
        local_address: options.get("local_address").map(local_address).transpose()?,
        ..ClientConfig::new(address, values::idle_timeout(options)?)
    })
}

fn proxy(text: &str) -> Result<Proxy> {
    let (credentials, address) =
        text.rsplit_once('@').map_or((None, text), |(user, address)| (Some(user.to_owned()), address));
    let address = address
        .rsplit_once(':')
        .and_then(|(host, port)| Some(values::host_and_port(host, port.parse().ok()?)));
    // The value may contain a password, so the error does not repeat it.
    Ok(Proxy {
        address: address.context("invalid value for -y; use HOST:PORT or USER:PASSWORD@HOST:PORT")?,
        credentials,
    })
}

/// Returns the name under which a local file is sent, if the file can be read.
fn upload_name(path: &Path) -> Result<&[u8]> {
    let shown = path.display();
    let metadata = fs::metadata(path).with_context(|| format!("cannot read {shown}, so nothing was sent"))?;
    ensure!(metadata.is_file(), "{shown} is not a regular file, so nothing was sent");
    File::open(path).with_context(|| format!("cannot read {shown}, so nothing was sent"))?;
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    ensure!(
        !name.contains(&b'\n'),
        "the name of {shown} contains a line break, so nothing was sent; rename the file"
    );
    Ok(name)
}

struct Client {
    config: ClientConfig,
    compress: bool,
    is_verbose: bool,
}

impl Client {
    fn log(&self, text: &str) {
        if self.is_verbose {
            output::print(&format!("[log] {}.", output::single_line(text)));
        }
    }

    async fn connect(&self) -> Result<Connection> {
        let connection = Connection::open(&self.config).await?;
        self.log(&format!("Connected to {}", self.config.address));
        Ok(connection)
    }

    async fn send(&self, files: &[OsString]) -> Result<()> {
        ensure!(!files.is_empty(), "no files to send; name at least one, or use -h for help");
        let names = files.iter().map(|path| upload_name(Path::new(path))).collect::<Result<Vec<_>>>()?;
        let mut connection = self.connect().await?;
        for (path, name) in files.iter().zip(names) {
            let content = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
            if let Some(response) = connection.upload(name, &content, self.compress).await? {
                connection.quit().await;
                bail!("Server responded {response}");
            }
            self.log(&format!("Sent {} ({} bytes)", path.display(), content.len()));
        }
        connection.quit().await;
        Ok(())
    }

    async fn fetch(&self, names: &[OsString]) -> Result<()> {
        let verb = if self.compress { Verb::ZRecv } else { Verb::Recv };
        let mut connection = self.connect().await?;
        for name in names {
            let (bytes, shown) = (name.as_encoded_bytes(), name.display());
            ensure!(!bytes.contains(&b'\n'), "cannot fetch {shown}: the name contains a line break");
            if !connection.is_reusable() {
                connection = self.connect().await?;
            }
            // Servers reject a name with a slash. If one does not, still write only to the current directory.
            let accepts = |size| size <= MAX_DOWNLOAD_BYTES && !bytes.contains(&b'/');
            let content = match connection.download(verb, bytes, accepts).await? {
                Download::Content(archive) if self.compress => zip::extract(archive, MAX_DOWNLOAD_BYTES)
                    .with_context(|| format!("cannot extract {shown}"))?,
                Download::Content(content) => content,
                Download::Declined(size) if size > MAX_DOWNLOAD_BYTES => {
                    bail!("cannot fetch {shown}: it is larger than 1 GiB")
                }
                Download::Declined(_) => bail!("cannot fetch {shown}: specify the name without a directory"),
                Download::Rejected(response) => bail!("Server responded {response}"),
            };
            fs::write(name, &content)
                .with_context(|| format!("cannot write {shown} to the current directory"))?;
            self.log(&format!("Received {shown} ({} bytes)", content.len()));
        }
        connection.quit().await;
        Ok(())
    }
}
