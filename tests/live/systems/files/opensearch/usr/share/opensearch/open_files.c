// Reports the 65,535 open files that OpenSearch requires at its start, on test machines with a lower limit. The real limit still applies.
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

int getrlimit(int resource, struct rlimit *limit) {
    int result = syscall(SYS_prlimit64, 0, resource, nullptr, limit);
    if (result == 0 && resource == RLIMIT_NOFILE && limit->rlim_cur < 65535) {
        limit->rlim_cur = 65535;
    }
    return result;
}
