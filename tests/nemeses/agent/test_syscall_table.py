"""Every system call in Linux's tables is either traced, or listed here with the reason why it is no crash point."""

import re
from pathlib import Path

import pytest

from splitbrain.harness.core.protocols.points import CALLS, MAIN_CALLS, UNTRACED
from splitbrain.nemeses.agent.points import launcher, tracer
from splitbrain.nemeses.agent.points.syscalls import LAST_KNOWN, SYSCALLS, build_filter, select_syscalls

HEADERS = {"x86_64": "/usr/include/x86_64-linux-gnu/asm/unistd_64.h", "aarch64": "/usr/include/asm-generic/unistd.h"}
NO_CALLS = re.compile(r".*time64|sync_file_range2|syscalls|arch_specific_syscall")  # those of 32-bit machines, and two limits
HARMLESS = {
    "They change a file only through a shared mapping, which is reported if it is writable from the start.": """
        madvise process_madvise mprotect pkey_mprotect mremap remap_file_pages
    """,
    "They prepare or end what io_submit and io_uring_enter do.": """
        io_setup io_destroy io_cancel io_getevents io_pgetevents io_uring_register
    """,
    "They may start a writeback, as Linux may at any time.": """
        fadvise64 close close_range
    """,
    "They write only to pipes, or create only the name of a socket.": """
        tee vmsplice bind
    """,
    "They administer the machine, and are no part of storing data.": """
        acct swapon swapoff quotactl quotactl_fd mount umount2 mount_setattr move_mount fsopen fsconfig fsmount fspick open_tree
        open_tree_attr pivot_root reboot
    """,
    "They change no file.": """
        _sysctl accept accept4 access add_key adjtimex afs_syscall alarm arch_prctl bpf brk cachestat capget capset chdir chroot
        clock_adjtime clock_getres clock_gettime clock_nanosleep clock_settime clone clone3 connect create_module delete_module dup dup2
        dup3 epoll_create epoll_create1 epoll_ctl epoll_ctl_old epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2
        execve execveat exit exit_group faccessat faccessat2 fanotify_init fanotify_mark fchdir fchroot fcntl fgetxattr file_getattr
        finit_module flistxattr flock fork fstat fstatat fstatfs futex futex_requeue futex_wait futex_waitv futex_wake get_kernel_syms
        get_mempolicy get_robust_list get_thread_area getcpu getcwd getdents getdents64 getegid geteuid getgid getgroups getitimer
        getpeername getpgid getpgrp getpid getpmsg getppid getpriority getrandom getresgid getresuid getrlimit getrusage getsid
        getsockname getsockopt gettid gettimeofday getuid getxattr getxattrat init_module inotify_add_watch inotify_init inotify_init1
        inotify_rm_watch ioperm iopl ioprio_get ioprio_set kcmp kexec_file_load kexec_load keyctl kill landlock_add_rule
        landlock_create_ruleset landlock_restrict_self lgetxattr listen listmount listns listxattr listxattrat llistxattr lookup_dcookie
        lseek lsm_get_self_attr lsm_list_modules lsm_set_self_attr lstat map_shadow_stack mbind membarrier memfd_create memfd_secret
        migrate_pages mincore mlock mlock2 mlockall modify_ldt move_pages mq_getsetattr mq_notify mq_open mq_timedreceive mq_timedsend
        mq_unlink mseal msgctl msgget msgrcv msgsnd munlock munlockall munmap name_to_handle_at nanosleep newfstatat nfsservctl pause
        perf_event_open personality pidfd_getfd pidfd_open pidfd_send_signal pipe pipe2 pkey_alloc pkey_free poll ppoll prctl pread64
        preadv preadv2 prlimit64 process_mrelease process_vm_readv process_vm_writev pselect6 ptrace putpmsg query_module read readahead
        readlink readlinkat readv recvfrom recvmmsg recvmsg request_key restart_syscall rseq rseq_slice_yield rt_sigaction rt_sigpending
        rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_tgsigqueueinfo sched_get_priority_max
        sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler sched_rr_get_interval sched_setaffinity
        sched_setattr sched_setparam sched_setscheduler sched_yield seccomp security select semctl semget semop semtimedop set_mempolicy
        set_mempolicy_home_node set_robust_list set_thread_area set_tid_address setdomainname setfsgid setfsuid setgid setgroups
        sethostname setitimer setns setpgid setpriority setregid setresgid setresuid setreuid setrlimit setsid setsockopt settimeofday
        setuid shmat shmctl shmdt shmget shutdown sigaltstack signalfd signalfd4 socket socketpair stat statfs statmount statx sysfs
        sysinfo syslog tgkill time timer_create timer_delete timer_getoverrun timer_gettime timer_settime timerfd_create timerfd_gettime
        timerfd_settime times tkill tuxcall umask uname unshare uprobe uretprobe uselib userfaultfd ustat vfork vhangup vserver wait4
        waitid
    """,
}


@pytest.mark.parametrize("machine", [machine for machine, path in HEADERS.items() if Path(path).exists()])
def test_each_call_is_traced_under_its_number_or_harmless(machine):
    defined = re.findall(r"#define __NR(?:3264)?_(\w+)\s+(\d+)", Path(HEADERS[machine]).read_text())
    numbers = {name: int(number) for name, number in defined if not NO_CALLS.fullmatch(name)}
    harmless, newest = " ".join(HARMLESS.values()).split(), max(numbers.values())
    assert set(numbers) - {*SYSCALLS, *harmless} == set() == set(SYSCALLS) & set(harmless)
    assert newest <= LAST_KNOWN
    ours = {name: getattr(each, machine) for name, each in SYSCALLS.items() if getattr(each, machine) <= newest}
    assert ours == {name: numbers.get(name, -1) for name in ours}


@pytest.mark.parametrize("machine", HEADERS)
def test_a_sweep_watches_the_whole_table_and_its_filter_fits_the_launcher(machine):
    selected = select_syscalls((*CALLS, UNTRACED), machine)
    assert set(selected) == {getattr(each, machine) for each in SYSCALLS.values()} - {-1}
    assert len(build_filter(selected, machine)) <= launcher.PROGRAMS_OFFSET - launcher.FILTER_OFFSET
    assert set(tracer.MAIN_CALLS) == set(MAIN_CALLS)
