/**
 * Tests what only a real host can show: systemd with cgroup v2, AppArmor, and the host's own
 * containerd and runc. The server must be a manager that has the image `nginx:1`. Tests of
 * several servers run at the same time, so each test takes `expect` from its context.
 */
import { test } from 'vitest'
import type { Server } from './server.ts'

const EAT_MEMORY = 'x=a; while :; do x=$x$x; done'
/** With 16 MB, the kernel sometimes kills runc 1.1.15 before the container's program starts. */
const LIMIT = '32m'
const SMALL = ['--memory', LIMIT, '--memory-swap', LIMIT]

export function testHost(getServer: () => Server): void {
  const docker = async (...args: readonly string[]): Promise<string> =>
    (await getServer().docker(...args)).stdout.trim()
  /** Runs a script in a new container, and returns what it printed, also to stderr. */
  const run = (options: readonly string[], script: string): Promise<string> =>
    docker('run', '--rm', ...options, 'nginx:1', 'sh', '-c', `exec 2>&1; ${script}; true`)
  const start = (name: string, options: readonly string[], script: string): Promise<string> =>
    docker('run', '--detach', '--name', name, ...options, 'nginx:1', 'sh', '-c', script)
  const inspect = (name: string, format: string): Promise<string> =>
    docker('inspect', '--format', format, name)

  test('a container has its limits, an AppArmor profile and a scope of systemd', async ({
    expect,
  }) => {
    const limits = ['--memory', '64m', '--cpus', '0.5', '--pids-limit', '50']
    await start('limited', limits, 'yes | head -c 20000000 >/dev/shm/x; exec sleep 9999')
    const pid = await inspect('limited', '{{.State.Pid}}')

    const facts = await getServer().machine.sh(`cat /proc/${pid}/cgroup /proc/${pid}/attr/current
      cd /sys/fs/cgroup$(cut -d: -f3 /proc/${pid}/cgroup); cat memory.max cpu.max pids.max`)

    expect(facts.split('\n')).toEqual([
      expect.stringMatching(/^0::\/tsswarm\.slice\/tsswarm-.*\.scope$/),
      'tsswarm-default (enforce)',
      String(64 * 2 ** 20),
      '50000 100000',
      '50',
    ])
    await expect
      .poll(() => docker('stats', '--no-stream', '--format', '{{.MemUsage}} {{.PIDs}}', 'limited'))
      .toMatch(/^(?:19|2\d)(?:\.\d+)?MiB \/ 64MiB 1$/)
  })

  test('the OOM killer spares tsswarm, but not containers and their commands', async ({
    expect,
  }) => {
    const scores = await getServer().machine.sh(`
      for unit in tsswarm tsswarm-keeper; do
        cat /proc/$(systemctl show --property MainPID --value $unit)/oom_score_adj
      done
      for pid in $(pgrep -f 'containerd.*/run/tsswarm'); do
        [ $pid = $$ ] || cat /proc/$pid/oom_score_adj 2>/dev/null || true
      done`)

    expect(scores.split('\n').length).toBeGreaterThanOrEqual(4)
    expect(scores.split('\n').filter((score) => Number(score) > -499)).toEqual([])
    const own = ['/proc/1/oom_score_adj', '/proc/self/oom_score_adj']
    expect(await docker('exec', 'limited', 'cat', ...own)).toBe('0\n0')
    await docker('rm', '--force', 'limited')
  })

  test('AppArmor denies a mount even with CAP_SYS_ADMIN', async ({ expect }) => {
    const mount = 'mount -t tmpfs none /tmp && echo mounted'
    const admin = ['--cap-add', 'SYS_ADMIN']

    expect(await run(admin, mount)).toContain('Permission denied')
    expect(await run([...admin, '--security-opt', 'apparmor=unconfined'], mount)).toBe('mounted')
  })

  test('a container that exceeds its memory limit is reported as OOM killed', async ({
    expect,
  }) => {
    await start('greedy', SMALL, EAT_MEMORY)

    expect(await docker('wait', 'greedy')).toBe('137')
    expect(await inspect('greedy', '{{.State.OOMKilled}}')).toBe('true')
    const now = await getServer().machine.sh('sleep 1; date +%s')
    const past = ['--since', '1', '--until', now, '--filter', 'container=greedy']
    expect(await docker('events', ...past, '--format', '{{.Action}}')).toContain('oom\ndie')
  })

  test('the OOM kill of a child process is reported while the container runs', async ({
    expect,
  }) => {
    await start('parent', SMALL, `(${EAT_MEMORY}); exec sleep 9999`)

    await expect
      .poll(() => inspect('parent', '{{.State.OOMKilled}} {{.State.Running}}'))
      .toBe('true true')
    await docker('rm', '--force', 'parent')
  })

  test('`service ps` says that a task was OOM killed', async ({ expect }) => {
    const name = `greedy-${getServer().name}`
    await docker(
      ...['service', 'create', '--detach', '--no-resolve-image', '--name', name],
      ...['--limit-memory', LIMIT, '--restart-condition', 'none'],
      ...['--constraint', `node.hostname==${getServer().name}`, 'nginx:1', 'sh', '-c', EAT_MEMORY],
    )

    const showError = (): Promise<string> =>
      docker('service', 'ps', '--no-trunc', '--format', '{{.Error}}', name)
    await expect.poll(showError).not.toBe('')
    expect(await showError()).toContain('OOM killed')
    await docker('service', 'rm', name)
  })

  test('settings that cgroup v2 lacks cause a warning, and the container starts', async ({
    expect,
  }) => {
    const settings = ['--memory', '32m', '--memory-swappiness', '0', '--oom-kill-disable']

    const result = await getServer().docker('run', '--rm', ...settings, 'nginx:1', 'echo', 'runs')

    expect(result.stdout).toBe('runs\n')
    expect(result.stderr).toContain('Memory swappiness discarded')
    expect(result.stderr).toContain('OomKillDisable discarded')
  })

  test('a container cannot write to a folder that the host mounted read-only', async ({
    expect,
  }) => {
    await getServer().machine.sh(`mkdir -p /srv/sealed /srv/strict
      mount -t tmpfs -o ro,noexec,nosuid,nodev none /srv/sealed`)
    const options = ['type=none', 'device=/srv/strict', 'o=bind,ro,noexec,nosuid']
    await docker('volume', 'create', ...options.flatMap((option) => ['--opt', option]), 'strict')

    const output = await run(
      ['--volume', '/srv/sealed:/bind', '--volume', 'strict:/volume'],
      `for path in /bind /volume; do grep " $path " /proc/mounts | cut -d' ' -f4; touch $path/x; done`,
    )

    expect(output.split('\n')).toEqual([
      expect.stringMatching(/^ro,nosuid,nodev,noexec/),
      'touch: /bind/x: Read-only file system',
      expect.stringMatching(/^ro,nosuid,noexec/),
      'touch: /volume/x: Read-only file system',
    ])
  })

  test('the cgroups are writable only if the user mounts them', async ({ expect }) => {
    const create = 'mkdir /sys/fs/cgroup/new && rmdir /sys/fs/cgroup/new && echo written'
    const mounted = ['--cgroupns', 'host', '--volume', '/sys/fs/cgroup:/sys/fs/cgroup:rw']

    expect(await run([], create)).toContain('Read-only file system')
    expect(await run(mounted, create)).toBe('written')
  })

  test('`top` lists processes in child cgroups', async ({ expect }) => {
    const move = 'mkdir /sys/fs/cgroup/child && echo 1 >/sys/fs/cgroup/child/cgroup.procs'
    await start('nested', ['--privileged'], `${move} && exec sleep 9999`)

    await expect.poll(() => docker('top', 'nested')).toMatch(/\d +sleep 9999$/)
    await docker('rm', '--force', 'nested')
  })

  test('seccomp lets `name_to_handle_at`, `statmount` and `listmount` reach the kernel', async ({
    expect,
  }) => {
    // Calls with invalid arguments fail with EPERM (1) only if seccomp refuses them. The last call
    // is `reboot`, which stays refused.
    const calls = 'for (303, 457, 458, 169) { syscall($_, 0, 0, 0, 0, 0); print $! == 1 ? 0 : 1 }'

    expect(await run([], `perl -e '${calls}'`)).toBe('1110')
  })
}
