/**
 * The rules of the default seccomp profile: which system calls a container may use, and under what
 * conditions. It is equivalent to Docker's default profile, including the newer restrictions on
 * io_uring and on AF_ALG and AF_VSOCK sockets. System calls that the host's libseccomp does not
 * recognize are ignored. `seccomp.ts` selects the rules for a container.
 */
import type { OciSyscallArg } from './oci.ts'

/** A seccomp rule for a group of system calls. It applies only if all of its conditions are met. */
export type SeccompRule = {
  readonly names: readonly string[]
  /**
   * The rule applies only if the container's bounding set includes at least one of these
   * capabilities.
   */
  readonly capabilities?: readonly string[]
  /** The rule does not apply if the container's bounding set includes any of these capabilities. */
  readonly withoutCapabilities?: readonly string[]
  readonly architectures?: readonly string[]
  /** The minimum kernel version for the rule to apply. */
  readonly kernel?: readonly [number, number]
  /** If set, the system call fails with this errno instead of being allowed. */
  readonly errno?: number
  readonly args?: readonly OciSyscallArg[]
}

const ENOSYS = 38
const EOPNOTSUPP = 95
const FALLOC_FL_PUNCH_HOLE = 2
/**
 * The socket family for the kernel's crypto API. It is blocked, because bugs in this API have
 * allowed privilege escalation (CVE-2026-31431).
 */
const AF_ALG = 38
const AF_VSOCK = 40
/**
 * The clone(2) flags that create namespaces: NEWNS, NEWCGROUP, NEWUTS, NEWIPC, NEWUSER, NEWPID and
 * NEWNET.
 */
const CLONE_NAMESPACE_FLAGS = 0x7e020000
/**
 * The allowed arguments to personality(2): PER_LINUX and PER_LINUX32, each with or without UNAME26,
 * and the value that only queries the current personality.
 */
const PERSONALITIES = [0x0, 0x8, 0x20000, 0x20008, 0xffffffff]

const words = (text: string): readonly string[] => text.trim().split(/\s+/)

const ALWAYS_ALLOWED: readonly string[] = [
  // System calls for files and directories.
  ...words(`
    access faccessat faccessat2 open openat openat2 creat close close_range read pread64 readv preadv
    preadv2 write pwrite64 writev pwritev pwritev2 lseek _llseek dup dup2 dup3 fcntl fcntl64 flock
    ioctl stat stat64 lstat lstat64 fstat fstat64 fstatat64 newfstatat statx statfs statfs64 fstatfs
    fstatfs64 chdir fchdir getcwd mkdir mkdirat rmdir mknod mknodat link linkat unlink unlinkat
    symlink symlinkat readlink readlinkat rename renameat renameat2 chmod fchmod fchmodat fchmodat2
    chown chown32 fchown fchown32 fchownat lchown lchown32 umask truncate truncate64 ftruncate
    ftruncate64 utime utimes utimensat utimensat_time64 futimesat getdents getdents64
    sync syncfs fsync fdatasync sync_file_range readahead fadvise64 fadvise64_64 sendfile sendfile64
    splice tee vmsplice copy_file_range cachestat getxattr lgetxattr fgetxattr getxattrat setxattr
    lsetxattr fsetxattr setxattrat listxattr llistxattr flistxattr listxattrat removexattr
    lremovexattr fremovexattr removexattrat inotify_init inotify_init1
    inotify_add_watch inotify_rm_watch fanotify_mark name_to_handle_at statmount listmount`),
  // System calls for waiting and events.
  ...words(`
    poll ppoll ppoll_time64 select _newselect pselect6 pselect6_time64 epoll_create epoll_create1
    epoll_ctl epoll_ctl_old epoll_wait epoll_wait_old epoll_pwait epoll_pwait2 eventfd eventfd2
    signalfd signalfd4 timerfd_create timerfd_gettime timerfd_gettime64 timerfd_settime
    timerfd_settime64 pipe pipe2 io_setup io_destroy io_submit io_cancel io_getevents io_pgetevents
    io_pgetevents_time64`),
  // System calls for memory management.
  ...words(`
    brk mmap mmap2 munmap mremap remap_file_pages mprotect madvise mincore msync mlock mlock2
    mlockall munlock munlockall memfd_create memfd_secret membarrier pkey_alloc pkey_free
    pkey_mprotect map_shadow_stack mseal process_mrelease rseq`),
  // System calls for processes, threads, identities and resource limits.
  ...words(`
    execve execveat exit exit_group fork vfork wait4 waitid waitpid getpid getppid gettid getpgid
    getpgrp setpgid getsid setsid pidfd_open pidfd_send_signal prctl getuid getuid32 geteuid
    geteuid32 getgid getgid32 getegid getegid32 getresuid getresuid32 getresgid getresgid32
    getgroups getgroups32 setuid setuid32 setgid setgid32 setreuid setreuid32 setregid setregid32
    setresuid setresuid32 setresgid setresgid32 setfsuid setfsuid32 setfsgid setfsgid32 setgroups
    setgroups32 capget capset getrlimit ugetrlimit setrlimit prlimit64 getrusage getpriority
    setpriority ioprio_get ioprio_set sched_yield sched_getaffinity sched_setaffinity sched_getattr
    sched_setattr sched_getparam sched_setparam sched_getscheduler sched_setscheduler
    sched_get_priority_max sched_get_priority_min sched_rr_get_interval sched_rr_get_interval_time64
    getcpu set_tid_address set_robust_list get_robust_list get_thread_area set_thread_area futex
    futex_time64 futex_waitv futex_wait futex_wake futex_requeue restart_syscall seccomp
    landlock_create_ruleset landlock_add_rule landlock_restrict_self sysinfo uname getrandom
    uretprobe`),
  // System calls for signals.
  ...words(`
    kill tkill tgkill pause alarm sigaltstack sigprocmask sigreturn rt_sigaction rt_sigpending
    rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_sigtimedwait_time64
    rt_tgsigqueueinfo`),
  // System calls for reading the time and for timers. clock_adjtime can change the time only with
  // CAP_SYS_TIME.
  ...words(`
    time times gettimeofday clock_getres clock_getres_time64 clock_gettime clock_gettime64
    clock_nanosleep clock_nanosleep_time64 nanosleep adjtimex clock_adjtime clock_adjtime64 getitimer
    setitimer timer_create timer_delete timer_getoverrun timer_gettime timer_gettime64 timer_settime
    timer_settime64`),
  // System calls for sockets (except socket creation) and for System V and POSIX IPC.
  ...words(`
    socketpair socketcall bind listen accept accept4 connect shutdown getsockname getpeername
    getsockopt setsockopt send sendto sendmsg sendmmsg recv recvfrom recvmsg recvmmsg
    recvmmsg_time64 ipc msgctl msgget msgrcv msgsnd semctl semget semop semtimedop semtimedop_time64
    shmat shmctl shmdt shmget mq_open mq_unlink mq_notify mq_getsetattr mq_timedreceive
    mq_timedreceive_time64 mq_timedsend mq_timedsend_time64`),
]

export const SECCOMP_RULES: readonly SeccompRule[] = [
  { names: ALWAYS_ALLOWED },
  { names: ['process_vm_readv', 'process_vm_writev', 'ptrace'], kernel: [4, 8] },
  // Allow all socket families except AF_ALG (38) and AF_VSOCK (40), with one rule each for < 38, 39
  // and > 40. Two "not equal" rules would not work: seccomp allows a call if any rule matches, so
  // each rule would allow the family that the other excludes.
  { names: ['socket'], args: [{ index: 0, value: AF_ALG, op: 'SCMP_CMP_LT' }] },
  { names: ['socket'], args: [{ index: 0, value: AF_ALG + 1, op: 'SCMP_CMP_EQ' }] },
  { names: ['socket'], args: [{ index: 0, value: AF_VSOCK, op: 'SCMP_CMP_GT' }] },
  ...PERSONALITIES.map(
    (value): SeccompRule => ({
      names: ['personality'],
      args: [{ index: 0, value, op: 'SCMP_CMP_EQ' }],
    }),
  ),

  { names: ['arch_prctl', 'modify_ldt'], architectures: ['x64'] },
  {
    names: words(
      'arm_fadvise64_64 arm_sync_file_range sync_file_range2 breakpoint cacheflush set_tls',
    ),
    architectures: ['arm', 'arm64'],
  },

  // A container can create threads and processes, but not namespaces. Seccomp cannot inspect
  // clone3's flags, so clone3 fails with ENOSYS, which makes the C library fall back to clone.
  {
    names: ['clone'],
    withoutCapabilities: ['CAP_SYS_ADMIN'],
    args: [{ index: 0, value: CLONE_NAMESPACE_FLAGS, valueTwo: 0, op: 'SCMP_CMP_MASKED_EQ' }],
  },
  { names: ['clone3'], withoutCapabilities: ['CAP_SYS_ADMIN'], errno: ENOSYS },

  { names: ['open_by_handle_at'], capabilities: ['CAP_DAC_READ_SEARCH'] },
  {
    names: words(`
      bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr
      lsm_list_modules lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open
      quotactl quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare`),
    capabilities: ['CAP_SYS_ADMIN'],
  },
  { names: ['reboot'], capabilities: ['CAP_SYS_BOOT'] },
  { names: ['chroot'], capabilities: ['CAP_SYS_CHROOT'] },
  { names: ['delete_module', 'init_module', 'finit_module'], capabilities: ['CAP_SYS_MODULE'] },
  { names: ['acct'], capabilities: ['CAP_SYS_PACCT'] },
  {
    names: words('kcmp pidfd_getfd process_madvise process_vm_readv process_vm_writev ptrace'),
    capabilities: ['CAP_SYS_PTRACE'],
  },
  { names: ['iopl', 'ioperm'], capabilities: ['CAP_SYS_RAWIO'] },
  {
    names: words('settimeofday stime clock_settime clock_settime64'),
    capabilities: ['CAP_SYS_TIME'],
  },
  { names: ['vhangup'], capabilities: ['CAP_SYS_TTY_CONFIG'] },
  {
    names: words('get_mempolicy mbind set_mempolicy set_mempolicy_home_node'),
    capabilities: ['CAP_SYS_NICE'],
  },
  { names: ['syslog'], capabilities: ['CAP_SYSLOG'] },
  { names: ['bpf'], capabilities: ['CAP_BPF'] },
  { names: ['perf_event_open'], capabilities: ['CAP_PERFMON'] },
]

/**
 * Returns the rules for `fallocate`. A call that is too large fails as it does on a file system
 * without that feature, so glibc and databases write the blocks instead. Freeing room is always allowed.
 */
export function listAllocationRules(bytesMax: number | undefined): readonly SeccompRule[] {
  const names = ['fallocate']
  if (bytesMax === undefined) return [{ names }]
  const length = (op: OciSyscallArg['op']): OciSyscallArg => ({ index: 3, value: bytesMax, op })
  const punching = (valueTwo: number): OciSyscallArg => ({
    index: 1,
    value: FALLOC_FL_PUNCH_HOLE,
    valueTwo,
    op: 'SCMP_CMP_MASKED_EQ',
  })
  return [
    { names, args: [punching(FALLOC_FL_PUNCH_HOLE)] },
    { names, args: [punching(0), length('SCMP_CMP_LE')] },
    { names, args: [punching(0), length('SCMP_CMP_GT')], errno: EOPNOTSUPP },
  ]
}
