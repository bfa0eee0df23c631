//! The node daemon and the jobs compose their texts from several messages, all of which must be translated.

use elpis_i18n::{Language, localize};

#[test]
fn translates_composed_warnings_and_keeps_node_names() {
    elpis_console_assets::install_from("../../..".as_ref()).unwrap();
    elpis_i18n::install(elpis_console_assets::files());
    let spanish = Language::find("es").unwrap();
    let cases = [
        (
            "the database disk on master is nearly full: 1 GiB of 40 GiB free; the primary database moves to a node \
             with more space; delete unrelated files, reduce data retention, or enlarge the disk",
            "base de datos de master está casi lleno: 1 GiB libres de 40 GiB; la base de datos primaria pasa",
        ),
        (
            "no quorum: 1 of 3 voters is online, 2 required; n2, n3 are unreachable. There is no automatic recovery: \
             start the missing nodes or restore the network connection",
            "se necesitan 2; n2, n3 están fuera de alcance",
        ),
        (
            "n1 is too slow for profile lan: in the last 10 min, the p99 disk write took 90 ms (limit 50 ms); allow \
             more time with `elpis cluster profile safe`, or find the cause of the delays",
            "p99 duró 90 ms (límite: 50 ms); conceda más tiempo con `elpis cluster profile safe`",
        ),
        (
            "The drill was interrupted because an operator undrained n2. Nothing was changed.",
            "porque un operador reincorporó n2. No se ha cambiado nada.",
        ),
        ("2 check runs were missed. 1 check run was recorded twice.", "quedaron sin realizar. 1 ejecución"),
        (
            "The witness n3 was shut down; monitoring continues, but the next node failure may stop it",
            "n3 se apagó; la",
        ),
        ("90 old samples downsampled to 3; the next run will continue", "compactadas en 3; continuará"),
        ("0 new samples compacted; downsampling is disabled", "comprimidas: 0; la compactación"),
        (
            "cannot write to sftp://me@nas/elpis: permission denied for this user",
            "en sftp://me@nas/elpis: permiso",
        ),
        ("cannot apply the policies: the database did not respond", "aplicar las políticas: la base"),
        (
            "agent web, modules of type remote_icmp, including archived data",
            "agente web, módulos de tipo remote_icmp, incluidos",
        ),
    ];
    let translated = cases.map(|(english, part)| (spanish.with(|| localize(english)), part));
    let wrong = Vec::from_iter(translated.iter().filter(|(text, part)| !text.contains(part)));
    assert!(wrong.is_empty(), "{wrong:#?}");
}
