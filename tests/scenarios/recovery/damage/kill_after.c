/* Kills the process after as many file operations as the file that KILL_AFTER names says, counted from when that file exists.
   It is loaded with LD_PRELOAD. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static _Atomic long left;

static void read_count(void) {
  FILE *file = fopen(getenv("KILL_AFTER"), "r");
  long count = 0;
  if (file && fscanf(file, "%ld", &count) == 1) left = count;
  if (file) fclose(file);
}

static long counted(long result) {
  int error = errno;
  if (left == 0) read_count();
  errno = error;
  if (left > 0 && --left == 0) kill(getpid(), SIGKILL);
  return result;
}

int fsync(int file) { return counted(syscall(SYS_fsync, file)); }
int fdatasync(int file) { return counted(syscall(SYS_fdatasync, file)); }
int ftruncate64(int file, off64_t length) { return counted(syscall(SYS_ftruncate, file, length)); }
int unlink(const char *path) { return counted(syscall(SYS_unlinkat, AT_FDCWD, path, 0)); }
int rename(const char *from, const char *to) { return counted(syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0)); }

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
  long written = syscall(SYS_pwrite64, file, bytes, length, offset);
  /* The write-ahead log is filled with many blocks of zeros, after each of which the files mean the same. */
  return length >= 8 && *(const long *)bytes == 0 ? written : counted(written);
}
