/* Simulates a failing disk: fsync and fdatasync fail with EIO for every file under a `database` directory that
   contains a file named `eio`. Preloaded into all processes of a test cluster. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int should_fail(int fd)
{
    static const char directory[] = "/database/", trigger[] = "eio";
    char link[64], path[PATH_MAX + sizeof trigger];
    int saved_errno = errno, found = 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, PATH_MAX);
    if (length > 0) {
        path[length] = 0;
        char *match = strstr(path, directory);
        if (match) {
            memcpy(match + sizeof directory - 1, trigger, sizeof trigger);
            found = access(path, F_OK) == 0;
        }
    }
    errno = found ? EIO : saved_errno;
    return found;
}

int fsync(int fd)
{
    return should_fail(fd) ? -1 : (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    return should_fail(fd) ? -1 : (int)syscall(SYS_fdatasync, fd);
}
