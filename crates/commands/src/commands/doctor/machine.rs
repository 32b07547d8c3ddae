//! Checks the machine: its certificate, socket, disk and limits.

use super::{Finding, convention::many};
use crate::output::span;
use odeon_node::doctor::{CertificateReport, DiskReport, SocketReport, WriteTimes};

/// A renewal is overdue after this long. An agent checks its certificate every ten minutes, and retries until it is renewed.
const OVERDUE_S: i64 = 900;
/// Leases can expire if a voter's writes take longer than this.
const SLOW_US: u64 = 100_000;
/// The minimum free disk space: in bytes, and as the fraction `1 / FREE_PART` of the file system.
const FREE_BYTES: u64 = 1 << 30;
const FREE_PART: u64 = 20;
const FILES: u64 = 1024;

pub(super) fn certificate(certificate: CertificateReport) -> Finding {
    let what = "certificate";
    let CertificateReport { left_s, renewal_in_s } = certificate;
    let ago = |seconds: i64| span(seconds.unsigned_abs());
    let advice = "Any voter that this host can reach can renew it. Fix the findings above, and check the agent's log";
    if left_s <= 0 {
        let text = format!("expired {} ago, so other hosts reject this host. {advice}", ago(left_s));
        return Finding::look(what, text);
    }
    if renewal_in_s < -OVERDUE_S {
        let text = format!(
            "renewal is {} overdue. The certificate expires in {}, and other hosts will then reject this host. \
             {advice}",
            ago(renewal_in_s),
            ago(left_s)
        );
        return Finding::look(what, text);
    }
    let renewal = if renewal_in_s > 0 { format!("in {}", ago(renewal_in_s)) } else { "now".to_owned() };
    Finding::good(what, format!("valid for {}, renewal due {renewal}", ago(left_s)))
}

pub(super) fn socket(socket: &SocketReport) -> [Finding; 2] {
    [buffers(socket), batches(socket)]
}

fn buffers(socket: &SocketReport) -> Finding {
    let what = "socket buffers";
    let SocketReport { send_bytes, receive_bytes, wanted_bytes, .. } = *socket;
    let has =
        format!("the UDP socket has {} for sending and {} for receiving", bytes(send_bytes), bytes(receive_bytes));
    if send_bytes.min(receive_bytes) >= wanted_bytes {
        return Finding::good(what, has);
    }
    let text = format!(
        "{has}, but {} were requested. Bursts of traffic between hosts lose packets and slow down. Run `sysctl -w \
         net.core.rmem_max={wanted_bytes} net.core.wmem_max={wanted_bytes}`, then restart the agent",
        bytes(wanted_bytes)
    );
    Finding::look(what, text)
}

fn batches(socket: &SocketReport) -> Finding {
    let what = "batched sending";
    match socket.segments {
        0 | 1 => Finding::look(
            what,
            "off (no UDP GSO). Each packet needs its own system call, so traffic between hosts costs several times as \
             much CPU time. Use a network driver and a container runtime that support UDP GSO",
        ),
        segments => Finding::good(what, format!("up to {segments} packets per system call (UDP GSO)")),
    }
}

pub(super) fn disk(disk: &DiskReport) -> Vec<Finding> {
    let mut findings = vec![data_directory(disk)];
    findings.extend(disk.writes.map(disk_writes));
    findings
}

fn data_directory(disk: &DiskReport) -> Finding {
    let what = "data directory";
    let path = disk.path.display();
    if let Some(why) = &disk.failed {
        return Finding::look(
            what,
            format!(
                "a test write to {path} failed: {why}. The agent stores this host's identity and the name \
                 directory there. Check its owner, its free space and its disk"
            ),
        );
    }
    if !disk.exposed.is_empty() {
        let text = format!(
            "other users of this machine can read {} in {path}, which exposes keys of this host and the cluster. Run \
             `chmod 700 {path}`",
            disk.exposed.join(" and ")
        );
        return Finding::look(what, text);
    }
    let free = format!("{path} has {} free of {}", bytes(disk.free_bytes), bytes(disk.bytes));
    if disk.free_bytes < FREE_BYTES || disk.free_bytes < disk.bytes / FREE_PART {
        let text =
            format!("{free}. A voter with a full disk stops voting and cannot persist new data. Free up disk space");
        return Finding::look(what, text);
    }
    if disk.is_in_memory {
        let text =
            format!("{free}, but it is in memory, so a reboot erases this host's states. Choose a disk with --data");
        return Finding::look(what, text);
    }
    Finding::good(what, free)
}

fn disk_writes(writes: WriteTimes) -> Finding {
    let what = "disk writes";
    let took = format!(
        "a small write with fsync takes {} (p50), {} (p99), measured over {}",
        millis(writes.median_us),
        millis(writes.p99_us),
        many(writes.count, "write")
    );
    if writes.p99_us <= SLOW_US {
        return Finding::good(what, took);
    }
    let text = format!(
        "{took}. While a voter writes this slowly, saves and new global names are slow too. Put \
         --data on a local SSD that no other program writes to heavily"
    );
    Finding::look(what, text)
}

pub(super) fn open_files(limit: Option<u64>) -> Finding {
    let what = "open files";
    match limit {
        Some(files) if files < FILES => Finding::look(
            what,
            format!(
                "the limit is {files}, and each worker, client and HTTP connection needs a file descriptor. Raise \
                 the limit (ulimit -n 4096, or LimitNOFILE= in the systemd unit), then restart the agent"
            ),
        ),
        Some(files) => Finding::good(what, format!("the limit is {files}")),
        None => Finding::good(what, "no limit"),
    }
}

fn millis(micros: u64) -> String {
    match micros {
        0..=9999 => format!("{:.1} ms", micros as f64 / 1000.0),
        _ => format!("{} ms", micros / 1000),
    }
}

/// Formats a size in KiB, MiB or GiB.
fn bytes(bytes: impl TryInto<u64>) -> String {
    let bytes = bytes.try_into().unwrap_or(u64::MAX);
    match bytes {
        0..0x10_0000 => format!("{} KiB", bytes >> 10),
        0x10_0000..0x4000_0000 => format!("{} MiB", bytes >> 20),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}

#[cfg(test)]
mod tests;
