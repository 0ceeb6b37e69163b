// Preloaded into a master to inject clock and disk faults. The file named by the variable FAULTS holds three 64-bit
// numbers: the clock offset in seconds, whether writes fail, and the delay of each fsync in milliseconds.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *faults;

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("FAULTS");
  int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
  void *mapped = mmap(NULL, 24, PROT_READ, MAP_SHARED, file, 0);
  faults = mapped == MAP_FAILED ? NULL : mapped;
}

static int disk_fails(void) {
  if (faults && faults[1]) errno = EIO;
  return faults && faults[1];
}

static int sync_fails(void) {
  if (faults && faults[2]) usleep(faults[2] * 1000);
  return disk_fails();
}

#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

int clock_gettime(clockid_t clock, struct timespec *now) {
  static __typeof__(&clock_gettime) next;
  if (!next) next = NEXT(clock_gettime);
  int failed = next(clock, now);
  if (!failed && clock == CLOCK_REALTIME && faults) now->tv_sec += faults[0];
  return failed;
}

int fsync(int file) { return sync_fails() ? -1 : NEXT(fsync)(file); }

int fdatasync(int file) { return sync_fails() ? -1 : NEXT(fdatasync)(file); }

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
  return disk_fails() ? -1 : NEXT(pwrite64)(file, bytes, count, at);
}
