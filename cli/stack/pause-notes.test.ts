/** Tests what plans and the table of protection say about an update that interrupts a service. */
import { afterEach, expect, test } from 'vitest'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { judgeServices } from '../../manager/model/survival/survival.ts'
import { withStatus } from '../../manager/model/task.ts'
import { emptyTaskStatus } from '../../proto/gen/objects.ts'
import { emptyProduction } from '../../proto/gen/production.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const UPLOADS = 'volumes: [data:/data]'
const LOCKED = '/data/index is locked'

let swarm: StackSwarm
afterEach(() => swarm.close())

function fileOf(image: string, web: string): string {
  return `services:\n  web: { image: ${image}, ${web} }\nvolumes: { data: }\n`
}

/** Runs a first version, whose task listens. Returns what is said about the second one. */
async function planSecond(
  web: string,
  volumeUse: string,
  statedVersion = CLUSTER_VERSION,
): Promise<{ readonly plan: string; readonly isWeakness: boolean }> {
  swarm = await StackSwarm.start()
  const { backend } = swarm.cli
  await swarm.deploy(fileOf('one', web))
  const production = { ...emptyProduction, isOn: true, statedVersion }
  for (const known of swarm.view().clusters.list())
    backend.commit([{ kind: 'update', table: 'clusters', object: { ...known, production } }])
  const activity = { listeningPorts: [80], volumeUse }
  for (const task of swarm.view().tasks.list()) {
    const object = withStatus(task, { ...emptyTaskStatus, state: 'running', activity }, 1)
    backend.commit([{ kind: 'update', table: 'tasks', object }])
  }
  const sight = { wallMs: 0, isScoped: false, seesSwarmBackups: true }
  const { Weaknesses } = judgeServices(swarm.view(), [swarm.getService('web')], sight)
  return {
    plan: (await swarm.deploy(fileOf('two', web), '--plan')).err,
    isWeakness: Weaknesses.some(({ Kind }) => Kind === 'update-pause'),
  }
}

test.each([
  [UPLOADS, LOCKED, LOCKED, true],
  ['volumes: [/srv/files:/data]', '', 'it can write to /srv/files on its host', true],
  ['volumes: [data:/var/lib/mysql]', '', 'volume shop_data holds the files of MySQL', false],
  ['deploy: { update_config: { order: stop-first } }', '', 'its order is stop-first', false],
])('the plan announces the pause of %s', async (web, volumeUse, cause, isWeakness) => {
  expect(await planSecond(web, volumeUse)).toEqual({
    plan: expect.stringContaining(
      `note: an update of shop_web stops the old task first, because ${cause}`,
    ),
    isWeakness,
  })
})

test.each([
  [UPLOADS, '', CLUSTER_VERSION],
  [`${UPLOADS}, deploy: { replicas: 2 }`, LOCKED, CLUSTER_VERSION],
  [`${UPLOADS}, deploy: { update_config: { order: start-first } }`, '', CLUSTER_VERSION],
  [UPLOADS, LOCKED, 0],
])('nothing is said about %s (%j, settings of version %i)', async (web, volumeUse, version) => {
  expect(await planSecond(web, volumeUse, version)).toEqual({
    plan: expect.not.stringMatching(/task first|start-first/),
    isWeakness: false,
  })
})

test('start-first gets a warning if the running task holds a file', async () => {
  const web = `${UPLOADS}, deploy: { update_config: { order: start-first } }`

  expect((await planSecond(web, LOCKED)).plan).toContain(
    `warning: with start-first, two tasks of shop_web write to volume shop_data during an update, and ${LOCKED}`,
  )
})
