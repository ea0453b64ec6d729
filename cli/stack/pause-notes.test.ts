/** Tests what plans and the table of protection say about an update that interrupts a service. */
import { afterEach, expect, test } from 'vitest'
import { judgeServices } from '../../manager/model/survival/survival.ts'
import { withStatus } from '../../manager/model/task.ts'
import { emptyActivity, emptyTaskStatus } from '../../proto/gen/objects.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const UPLOADS = 'volumes: [data:/data]'

let swarm: StackSwarm
afterEach(() => swarm.close())

function fileOf(image: string, web: string): string {
  return `services:\n  web: { image: ${image}, ${web} }\nvolumes: { data: }\n`
}

/** Runs a first version, whose task listens. Returns what is said about the second one. */
async function planSecond(
  web: string,
): Promise<{ readonly plan: string; readonly isWeakness: boolean }> {
  swarm = await StackSwarm.start()
  const { backend } = swarm.cli
  await swarm.deploy(fileOf('one', web))
  const activity = { ...emptyActivity, listeningPorts: [80] }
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
  [UPLOADS, 'it writes to volume shop_data', false],
  ['volumes: [/srv/files:/data]', 'it can write to /srv/files on its host', true],
  ['volumes: [data:/var/lib/mysql]', 'volume shop_data holds the files of MySQL', false],
  ['deploy: { update_config: { order: stop-first } }', 'its order is stop-first', false],
])('the plan announces the pause of %s', async (web, cause, isWeakness) => {
  expect(await planSecond(web)).toEqual({
    plan: expect.stringContaining(
      `note: an update of shop_web stops the old task first, because ${cause}`,
    ),
    isWeakness,
  })
})

test('the plan names the line that avoids the pause, unless the volume holds a database', async () => {
  expect((await planSecond(UPLOADS)).plan).toContain('"order: start-first" in its update_config')
  await swarm.close()
  expect((await planSecond('volumes: [data:/var/lib/mysql]')).plan).not.toContain('start-first')
})

test.each([
  '',
  `${UPLOADS}, deploy: { replicas: 2 }`,
  `${UPLOADS}, deploy: { update_config: { order: start-first } }`,
])('nothing is said about %j', async (web) => {
  expect(await planSecond(web)).toEqual({
    plan: expect.not.stringMatching(/task first|start-first/),
    isWeakness: false,
  })
})
