/* Delays every sync by 400 ms while the file that SLOW_SYNC names exists, and appends a byte to it. It is loaded with LD_PRELOAD. */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int slowly(long call, int file) {
  int count = open(getenv("SLOW_SYNC"), O_WRONLY | O_APPEND | O_CLOEXEC);
  if (count >= 0) {
    if (write(count, ".", 1) != 1) abort();
    close(count);
    usleep(400000);
  }
  return syscall(call, file);
}

int fsync(int file) { return slowly(SYS_fsync, file); }
int fdatasync(int file) { return slowly(SYS_fdatasync, file); }
