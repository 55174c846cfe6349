// Preloaded into a node, so that it runs under Valgrind.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <spawn.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>

enum { ARGUMENTS_MAX = 32, GET_AUXV = 0x41555856 };

// Valgrind unmaps the vDSO, but rustix gets its address from the kernel. With an empty page there, it uses system calls.
__attribute__((constructor)) static void replace_vdso(void) {
    Elf64_auxv_t entries[64] = {0};
    prctl(GET_AUXV, entries, sizeof entries, 0, 0);
    for (Elf64_auxv_t *entry = entries; entry->a_type != AT_NULL; entry++) {
        if (entry->a_type != AT_SYSINFO_EHDR || getauxval(AT_SYSINFO_EHDR)) continue;
        mmap((void *)entry->a_un.a_val, 1, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
    }
}

// A node starts /proc/self/exe as its compiler, which would be Valgrind itself. The compiler must run under Valgrind
// too, so that it targets the CPU features that the node sees.
int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const argv[], char *const envp[]) {
    __typeof__(posix_spawnp) *spawn = dlsym(RTLD_NEXT, "posix_spawnp");
    if (strcmp(file, "/proc/self/exe") != 0) return spawn(pid, file, actions, attributes, argv, envp);
    char *wrapped[ARGUMENTS_MAX + 4] = {"valgrind", "--quiet", "--tool=none", program_invocation_name};
    for (int i = 1; argv[i]; i++) {
        if (i == ARGUMENTS_MAX) return E2BIG;
        wrapped[i + 3] = argv[i];
    }
    return spawn(pid, wrapped[0], actions, attributes, wrapped, envp);
}
