//! Tests the fallbacks beside the implementation that is in use.

use super::*;
use rustix::{
    io::{Errno, FdFlags, fcntl_getfd},
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, recvmsg, send},
};
use std::{
    io::{ErrorKind, IoSliceMut},
    mem::MaybeUninit,
    net::UdpSocket,
    os::{
        fd::AsFd,
        unix::net::{SocketAddr, UnixStream},
    },
};

/// Defines the tests that every implementation must pass.
macro_rules! contract {
    ($tests:ident, $os:ident) => {
        mod $tests {
            use super::*;

            #[test]
            fn coarse_clock_follows_the_monotonic_clock() {
                let before = monotonic_nanos();
                let coarse = read_clock($os::COARSE_CLOCK);
                let after = monotonic_nanos();
                assert!(coarse <= after && coarse + 1_000_000_000 > before, "{before} {coarse} {after}");
            }

            #[test]
            #[cfg(target_os = "linux")]
            fn lease_clock_is_the_agents_clock() {
                assert_eq!($os::BOOT_CLOCK, ClockId::Boottime);
            }

            #[test]
            fn sending_to_a_closed_socket_is_an_error() {
                let (ours, theirs) = UnixStream::pair().unwrap();
                $os::suppress_sigpipe(ours.as_fd());
                assert_eq!(send(&ours, b"x", $os::SEND_FLAGS), Ok(1));
                theirs.shutdown(std::net::Shutdown::Both).unwrap();
                assert_eq!(send(&ours, b"x", $os::SEND_FLAGS), Err(Errno::PIPE));
            }

            #[tokio::test]
            async fn received_descriptors_are_closed_on_exec() {
                let (ours, theirs) = crate::unix::pair().unwrap();
                let file = tempfile::tempfile().unwrap();
                crate::unix::send(&ours, b"x", &[file.as_fd()]).await.unwrap();
                let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
                let mut control = RecvAncillaryBuffer::new(&mut space);
                recvmsg(&theirs, &mut [IoSliceMut::new(&mut [0])], &mut control, $os::RECEIVE_FLAGS).unwrap();
                let Some(RecvAncillaryMessage::ScmRights(mut passed)) = control.drain().next() else {
                    panic!("no descriptor was received");
                };
                let received = passed.next().unwrap();
                $os::close_on_exec(received.as_fd()).unwrap();
                assert_eq!(fcntl_getfd(&received), Ok(FdFlags::CLOEXEC));
            }

            #[test]
            fn socket_buffers_follow_the_request() {
                let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
                for bytes in [16 << 10, 64 << 10] {
                    assert_eq!($os::grow_socket_buffers(socket.as_fd(), bytes).unwrap(), (bytes, bytes));
                }
            }

            #[test]
            fn longest_socket_path_is_valid() {
                SocketAddr::from_pathname("x".repeat($os::SOCKET_PATH_BYTES_MAX)).unwrap();
            }
        }
    };
}
contract!(in_use, native);
contract!(fallback, portable);

#[test]
fn both_implementations_report_the_same_host_name() {
    assert!(host_name().is_some());
    assert_eq!(portable::host_name(), host_name());
}

#[test]
fn fallback_refuses_shared_memory_and_guesses_no_figures() {
    let file = tempfile::tempfile().unwrap();
    assert_eq!(portable::create_sealed_memory(4096).unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!(portable::sealed_size(file.as_fd()).unwrap_err().kind(), ErrorKind::Unsupported);
    assert_eq!((portable::allowed_cores(), portable::resident_bytes()), (None, None));
}

#[test]
fn odeon_portable_selects_the_fallbacks() {
    let is_linux = cfg!(all(target_os = "linux", not(odeon_portable)));
    assert_eq!(crate::shared::MemoryOffer::new().is_ok(), is_linux);
    assert_eq!(allowed_cores().is_some_and(|cores| cores > 0), is_linux);
    assert_eq!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20), is_linux);
}
