/* Delays every sync by 400 ms while the file that SLOW_SYNC names exists. It is loaded with LD_PRELOAD. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int slowly(long call, int file) {
  if (access(getenv("SLOW_SYNC"), F_OK) == 0) usleep(400000);
  return syscall(call, file);
}

int fsync(int file) { return slowly(SYS_fsync, file); }
int fdatasync(int file) { return slowly(SYS_fdatasync, file); }
