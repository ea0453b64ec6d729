/** Tests the requests and the output of commands for one node's containers, images and disk. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { ScriptedDaemon, type Told } from '../../test/cli-world.ts'

const ID = 'ab'.repeat(32)
const Created = 1_600_000_000
const Ports = {
  '443/tcp': null,
  '80/tcp': ['0.0.0.0', '::'].map((HostIp) => ({ HostIp, HostPort: '8080' })),
  '53/udp': [{ HostIp: '127.0.0.1', HostPort: '5353' }],
}
const REPLIES: Readonly<Record<string, Told['body']>> = {
  '/containers/json': [{ Id: 'web' }, { Id: 'gone' }],
  '/containers/web/json': { NetworkSettings: { Ports } },
  '/containers/web/top': { Titles: ['PID'], Processes: [['7']] },
  '/containers/web/stats': { id: ID, name: '/web', pids_stats: { current: 2 } },
  '/containers/web/export': Buffer.from('tar\n'),
  '/containers/web/changes': [0, 1, 2].map((Kind) => ({ Kind, Path: `/${Kind}` })),
  '/containers/web/wait': { StatusCode: 3 },
  '/containers/web/pause': {},
  '/containers/web/unpause': {},
  '/containers/web/rename': {},
  '/containers/prune': { ContainersDeleted: ['old'], SpaceReclaimed: 2_000 },
  '/commit': { Id: 'sha256:1' },
  '/images/create': { status: 'sha256:2' },
  '/images/json': [{ Id: ID, RepoTags: ['a:1'] }],
  '/images/get': Buffer.from('tar\n'),
  '/images/load': { stream: 'Loaded image: a:1\n' },
  '/images/a:1/history': [{ Id: `sha256:${ID}`, Created, CreatedBy: 'RUN\ta', Size: 5_000 }],
  '/v1.44/system/df': {
    LayersSize: 4_000,
    Images: [
      { Id: `sha256:${ID}`, RepoTags: ['a:1'], Size: 3_000, SharedSize: 2_000, Containers: 1 },
      { Id: `sha256:${ID}`, RepoTags: [], Size: 3_000, SharedSize: 2_000, Containers: 0 },
    ],
    Containers: ['paused', 'exited'].map((State) => ({ Names: ['/web'], State, SizeRw: 50 })),
    Volumes: [
      { Name: 'data', UsageData: { Size: 7, RefCount: 0 } },
      { Name: 'nfs', UsageData: { Size: -1, RefCount: 1 } },
    ],
    BuildCache: [true, false].map((Shared) => ({ ID, Size: 9, Shared })),
  },
}

let daemon: ScriptedDaemon

beforeEach(async () => {
  daemon = await ScriptedDaemon.start(({ call }) => {
    if (call.includes('broken')) return { body: { error: "run 'docker login'" } }
    const body = REPLIES[call.split(/[ ?]/)[1] ?? '']
    return body === undefined ? { status: 404, body: { message: 'No such container' } } : { body }
  })
})

afterEach(() => daemon.close())

/** Returns the command's output, with a `|` between the cells of a table. */
async function print(line: string): Promise<string> {
  const { code, out, err } = await daemon.run(line.split(' '))
  expect([code, err]).toEqual([0, ''])
  return out.trimEnd().replaceAll(/ {2,}/g, '|')
}

test.each([
  ['top web aux', 'GET /containers/web/top?ps_args=aux', 'PID\n7'],
  ['export web', 'GET /containers/web/export', 'tar'],
  ['save a:1 b:2', 'GET /images/get?names=a:1&names=b:2', 'tar'],
  ['load', 'POST /images/load', 'Loaded image: a:1'],
  ['diff web', 'GET /containers/web/changes', 'C /0\nA /1\nD /2'],
  ['wait web', 'POST /containers/web/wait', '3'],
  ['pause web', 'POST /containers/web/pause', 'web'],
  ['container unpause web', 'POST /containers/web/unpause', 'web'],
  ['rename web www', 'POST /containers/web/rename?name=www', ''],
  ['container ls -q', 'GET /containers/json', 'web\ngone'],
  ['stats -a --no-stream --format {{.Name}}', 'GET /containers/json?all=1', 'web'],
  [
    'commit -a me -m why -c A -c B --pause=false web a:2',
    'POST /commit?container=web&repo=a:2&author=me&comment=why&changes=A&changes=B&pause=0',
    'sha256:1',
  ],
  ['commit --no-pause web', 'POST /commit?container=web&pause=0', 'sha256:1'],
  [
    'import -c A -m why - a:2',
    'POST /images/create?fromSrc=-&repo=a:2&message=why&changes=A',
    'sha256:2',
  ],
  ['image import https://a.test/b', 'POST /images/create?fromSrc=https://a.test/b', 'sha256:2'],
  [
    'container prune -f --filter until=1h',
    'POST /containers/prune?filters={"until":["1h"]}',
    'Deleted Containers:\nold\n\nTotal reclaimed space: 2kB',
  ],
])('"%s" sends %s', async (line, call, out) => {
  expect(await print(line)).toBe(out)
  expect(daemon.calls[0]).toBe(call)
})

test.each([
  ['port web', '53/udp -> 127.0.0.1:5353\n80/tcp -> 0.0.0.0:8080\n80/tcp -> [::]:8080'],
  ['port web 80', '0.0.0.0:8080\n[::]:8080'],
  ['port --json web 53/udp', '{"53/udp":[{"HostIp":"127.0.0.1","HostPort":"5353"}]}'],
  ['top --json web', '{"Titles":["PID"],"Processes":[["7"]]}'],
  ['history a:1', 'IMAGE|CREATED|CREATED BY|SIZE|COMMENT\nabababababab|3 years ago|RUN a|5kB'],
  ['history -q --no-trunc a:1', `sha256:${ID}`],
  ['history --human=false --format {{.CreatedSince}},{{.Size}} a:1', '2020-09-13T12:26:40Z,5000'],
  [
    'stats --no-stream web',
    'CONTAINER ID|NAME|CPU %|MEM USAGE / LIMIT|MEM %|NET I/O|BLOCK I/O|PIDS\nabababababab|web|0.00%|0B / 0B|0.00%|0B / 0B|0B / 0B|2',
  ],
  [
    'system df',
    `TYPE|TOTAL|ACTIVE|SIZE|RECLAIMABLE
Images|2|1|4kB|1kB (25%)
Containers|2|1|100B|50B (50%)
Local Volumes|2|1|7B|7B (100%)
Build Cache|2|0|9B|9B`,
  ],
])('"%s" prints its result', async (line, out) => {
  expect(await print(line)).toBe(out)
})

test('system df --verbose lists each object', async () => {
  const out = await print('system df -v')

  expect(out).toMatch(/^a\|1\|abababababab\|.*\|3kB\|2kB\|1kB\|1$/m)
  expect(out).toContain('VOLUME NAME|LINKS|SIZE\ndata|0|7B\nnfs|1|N/A')
})

test('stats waits between rounds, and ends at Ctrl-C', async () => {
  const args = ['stats', '--format', '{{.PIDs}}', 'web']

  expect(await daemon.run(args, { onSleep: (interrupt) => interrupt() })).toMatchObject({
    code: 0,
    out: '2\n',
  })
})

test.each([
  ['port web 443', 1, 'web does not publish port 443/tcp'],
  ['port web http', 125, 'invalid port "http"'],
  ['stats --no-stream gone', 1, 'No such container'],
  ['container inspect a:1', 1, 'No such container'],
  ['container prune', 1, 'add --force'],
  ['export web', 125, 'specify the archive with --output'],
  ['import /nowhere.tar', 125, '/nowhere.tar cannot be read: no such file'],
  ['load -i /', 125, '/ cannot be read: it is a folder'],
  ['import - broken', 1, "run 'tsswarm login'"],
  ['system df -v --format json', 125, 'use --json'],
])('"%s" fails on a terminal', async (line, code, message) => {
  expect(await daemon.run(line.split(' '), { columns: 80 })).toMatchObject({
    code,
    err: expect.stringContaining(message),
  })
})

test.each([
  ['pull --platform p a:1', 'POST /images/create?fromImage=a:1&platform=p'],
  ['create --pull always --platform p a:1', 'POST /images/create?fromImage=a:1&platform=p'],
  ['push --platform p a:1', 'POST /images/a/push?tag=1&platform=p'],
  ['import --platform p -', 'POST /images/create?fromSrc=-&platform=p'],
  ['history --platform p a:1', 'GET /images/a:1/history?platform=p'],
  ['image inspect --platform p a:1', 'GET /images/a:1/json?platform=p'],
  ['save --platform p,q a:1', 'GET /images/get?names=a:1&platform=p&platform=q'],
  ['load --platform p --platform q', 'POST /images/load?platform=p&platform=q'],
])('"%s" passes the platform on', async (line, call) => {
  await daemon.run(line.split(' '))

  expect(daemon.calls).toContain(call)
})
