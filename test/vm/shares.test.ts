/** Tests the shares of a token with a scope, with systemd, cgroup v2 and the reserve that ext4 keeps for root. */
import { beforeAll, expect, test } from 'vitest'
import { fetchPage, type Server, useServers } from './server.ts'
import { DEBIAN_13 } from './systems.ts'

const bootServer = useServers({ prefix: 'tsvh', number: 103 })
let server: Server

const sh = (script: string): Promise<string> => server.machine.sh(script)
const deploy = (name: string, options: string, script: string): Promise<string> =>
  sh(`TSSWARM_TOKEN=$(cat token) tsswarm service create -d --no-resolve-image --name pr_${name} \\
    --label com.docker.stack.namespace=pr ${options} nginx:1 sh -c '${script}'`)
const readFree = async (): Promise<number> => Number(await sh('stat -f -c %a /var/lib/tsswarm'))

beforeAll(async () => {
  server = await bootServer(DEBIAN_13, 2)
  await server.install()
  await sh(`tsswarm init --dispatcher-heartbeat 10s
    tsswarm image load --input nginx-1.tar
    tsswarm token create pr --role deploy --stack pr | grep -o 'TSWTKN[^ ]*' | head -1 >token`)
})

test("a token's tasks are in one slice, which has half of the processes and outlasts the daemon's stop", async () => {
  await deploy('idle', '--replicas 2', 'exec sleep 9999')
  const scopes = 'cd /sys/fs/cgroup/tsswarm.slice; ls -d tsswarm-share_*.slice/*.scope | wc -l'
  await expect.poll(() => sh(scopes)).toBe('2')

  const [limit, threads, ...rest] = (
    await sh(`cd /sys/fs/cgroup/tsswarm.slice; cat tsswarm-share_*/pids.max /proc/sys/kernel/threads-max
      systemctl show --property DefaultDependencies tsswarm-share_*`)
  ).split('\n')

  expect(Number(limit) / Number(threads)).toBeCloseTo(0.5)
  expect(rest).toEqual(['DefaultDependencies=no'])
  await expect
    .poll(() => sh('tsswarm top $(tsswarm ps -q | head -1) || true'))
    .toContain('sleep 9999')
  await sh('tsswarm service rm pr_idle')
})

test("a token's service answers on its published port through the guard of the ingress network", async () => {
  await sh(`export TSSWARM_TOKEN=$(cat token); stack='--label com.docker.stack.namespace=pr'
    tsswarm network create --driver overlay $stack pr_net
    tsswarm service create -d --no-resolve-image --name pr_web $stack --network pr_net -p 8080:80 nginx:1`)

  await expect.poll(() => fetchPage(server, 8_080)).toMatch(/^1 \w+$/)
  expect(await sh('ip -all netns exec nft list ruleset')).toMatch(/chain strangers/)
})

test('room that root in a task has allocated comes back, and the data stays', async () => {
  const before = await readFree()

  await deploy(
    'all',
    '--mount source=pr_all,target=/data',
    'echo first >/data/log; n=0; while fallocate -o $((n * 100))M -l 100M /data/log; do n=$((n + 1)); done; exec sleep 9999',
  )

  await expect
    .poll(() => sh('tsswarm service ps --no-trunc pr_all || true'))
    .toMatch(/Rejected.*has filled the node's disk/)
  await sh('tsswarm service rm pr_all')
  await expect.poll(readFree).toBeGreaterThan(0.9 * before)
  expect(await sh('head -c 5 /var/lib/tsswarm/volumes/named/pr_all/_data/log')).toBe('first')
})
