// Preloaded into a node, to fail writes with EIO or make them hang. The file DISK_FAULTS_FILE lists the directories.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

// The same layout as in disk_faults.rs. The slots in use come first.
enum { SLOTS = 128, PREFIX_BYTES = 511 };
enum { HEALTHY, FAILING, HANGING };
struct slot {
  volatile char mode;
  char prefix[PREFIX_BYTES];
};
static const struct slot *slots;

__attribute__((constructor)) static void start(void) {
  const char *path = getenv("DISK_FAULTS_FILE");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  void *mapped = mmap(NULL, SLOTS * sizeof *slots, PROT_READ, MAP_SHARED, file, 0);
  if (mapped != MAP_FAILED) slots = mapped;
  if (file >= 0) close(file);
}

static int fails(int file) {
  char path[PATH_MAX];
  path[0] = 0;
  for (int i = 0; slots && i < SLOTS && slots[i].prefix[0]; i++) {
    if (slots[i].mode == HEALTHY) continue;
    if (!path[0]) {
      char link[32];
      snprintf(link, sizeof link, "/proc/self/fd/%d", file);
      ssize_t length = readlink(link, path, sizeof path - 1);
      if (length <= 0) return 0;
      path[length] = 0;
    }
    if (strncmp(path, slots[i].prefix, strlen(slots[i].prefix)) != 0) continue;
    while (slots[i].mode == HANGING) usleep(10000);
    if (slots[i].mode == FAILING) {
      errno = EIO;
      return 1;
    }
  }
  return 0;
}

// A frozen file system also blocks the opening of a file for writing.
int open64(const char *path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  int mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, int) : 0;
  va_end(rest);
  for (int i = 0; (flags & O_ACCMODE) != O_RDONLY && slots && i < SLOTS && slots[i].prefix[0]; i++) {
    while (slots[i].mode == HANGING && strncmp(path, slots[i].prefix, strlen(slots[i].prefix)) == 0) usleep(10000);
  }
  return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

ssize_t write(int file, const void *bytes, size_t count) {
  return fails(file) ? -1 : syscall(SYS_write, file, bytes, count);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
  return fails(file) ? -1 : syscall(SYS_pwrite64, file, bytes, count, at);
}

ssize_t pwrite(int file, const void *bytes, size_t count, off_t at) {
  return pwrite64(file, bytes, count, at);
}

int fsync(int file) { return fails(file) ? -1 : syscall(SYS_fsync, file); }

int fdatasync(int file) { return fails(file) ? -1 : syscall(SYS_fdatasync, file); }
