/**
 * Runs Terraform, Ansible, act and Prometheus against a swarm. They run in the manager's network
 * namespace, which has no way out. The first three come from conda-forge, with `micromamba`.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { TSSWARM } from '../../deploy/quickstart/cluster.ts'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { type Cluster, openCluster } from '../e2e/cluster.ts'
import { CACHE } from './images.ts'

const PACKAGES = [
  'terraform=1.15.5',
  'terraform-provider-docker=4.2.0',
  'ansible=13.4.0',
  'act=0.2.87',
  'docker-py',
]
const TOOLS = join(CACHE, 'tools')
const PROMETHEUS = '/usr/bin/prometheus'
let cluster: Cluster
let folder: string

async function run(script: string): Promise<string> {
  const { netns, socket } = cluster.host(1)
  const env = {
    PATH: `${TOOLS}/bin:${join(TSSWARM, '..')}:${process.env['PATH']}`,
    HOME: folder,
    DOCKER_HOST: `unix://${socket}`,
    LC_ALL: 'C.UTF-8',
    CHECKPOINT_DISABLE: '1',
    ACT_DISABLE_VERSION_CHECK: '1',
  }
  const argv = [`--net=/run/netns/${netns}`, 'sh', '-ec', `exec </dev/null >output 2>&1\n${script}`]
  const read = (): string => readFileSync(join(folder, 'output'), 'utf8')
  return promisify(execFile)('nsenter', argv, { cwd: folder, env }).then(read, () =>
    Promise.reject(new Error(read())),
  )
}

beforeAll(async () => {
  if (!existsSync(TOOLS))
    execFileSync('micromamba', ['create', '-qy', '-p', TOOLS, '-c', 'conda-forge', ...PACKAGES])
  cluster = await openCluster(72, { hosts: 2, managers: 1 })
  execFileSync('ip', ['link', 'delete', `${cluster.state.place.net.prefix}-up`])
  folder = join(cluster.state.place.folder, 'tools')
  cpSync(join(import.meta.dirname, 'tools'), folder, { recursive: true })
  const files = [PROMETHEUS, ...listLibraries(PROMETHEUS)].map((path) =>
    imageFile(path.slice(1), readFileSync(path), 0o755),
  )
  const config = {
    Cmd: ['httpd', '-f', '-h', '/www'],
    Env: ['PATH=/bin:/usr/bin'],
    StopSignal: 'SIGKILL',
    ExposedPorts: { '80/tcp': {} },
  }
  const layers = [[...busyboxLayer(), imageFile('www/metrics', 'visits 1\n')], files]
  writeFileSync(
    join(folder, 'image.tar'),
    formatDockerArchive(buildImage({ name: 'site:1', layers, config })),
  )
  await run('tsswarm load --input image.tar; rm image.tar')
})

afterAll(() => cluster.close())

test('Terraform changes nothing in its second run', async () => {
  await run(`terraform init -plugin-dir ${TOOLS}/plugins; terraform apply -no-color -auto-approve`)

  expect(await run('terraform apply -no-color -auto-approve')).toContain(
    '0 added, 0 changed, 0 destroyed',
  )
  await run('terraform destroy -no-color -auto-approve')
})

test('Ansible changes nothing in its second run, and can force an update', async () => {
  const play = `ansible-playbook -e ansible_python_interpreter=${TOOLS}/bin/python playbook.yml`

  expect(await run(play)).toMatch(/changed=6 .*failed=0/)
  expect(await run(play)).toMatch(/changed=0 .*failed=0/)
  expect(await run(`${play} -e force=true`)).toMatch(/changed=1 .*failed=0/)
})

test('act runs a job with a service and a Docker action, and one on the network of the host', async () => {
  const output = await run(
    'act --workflows workflow.yml --platform here=site:1 --pull=false --no-cache-server',
  )

  expect(output.match(/Job succeeded/g)).toHaveLength(2)
})

test('Prometheus scrapes tasks from a service, and containers from the host', async () => {
  await run(`tsswarm network create --driver bridge own
    for network in own bridge; do tsswarm run --detach --label scrape=yes --network $network site:1; done
    tsswarm service create --name scraped --label scrape=yes --replicas 2 --publish 18080:80 site:1
    tsswarm config create tasks prometheus-tasks.yml
    tsswarm service create --name prometheus --publish 9092:9090 --constraint node.role==manager --config tasks \
      --mount type=bind,source=/var/run/docker.sock,target=/docker.sock site:1 prometheus --config.file /tasks
    sed -i "s|DOCKER_HOST|$DOCKER_HOST|" prometheus-containers.yml`)
  const flags = [
    '--config.file=prometheus-containers.yml',
    '--web.listen-address=:9091',
    '--storage.tsdb.path=series',
  ]
  const onHost = spawn(
    'nsenter',
    [`--net=/run/netns/${cluster.host(1).netns}`, PROMETHEUS, ...flags],
    { cwd: folder, stdio: 'ignore' },
  )
  onTestFinished(() => void onHost.kill('SIGKILL'))

  for (const port of [9092, 9091])
    await expect
      .poll(
        () =>
          run(
            `curl -sS ${cluster.host(1).address}:${port}/api/v1/targets | jq -r '.data.activeTargets[] | .health + .lastError'`,
          ),
        { timeout: 60_000 },
      )
      .toBe('up\nup\n')
})
