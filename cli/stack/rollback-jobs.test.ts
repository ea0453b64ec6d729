/** Tests the deployments that follow a rollback, which restores a job's spec without running it. */
import { expect, onTestFinished, test } from 'vitest'
import { isJob } from '../../manager/model/mode.ts'
import { getState, withStatus } from '../../manager/model/task.ts'
import { emptyTaskStatus } from '../../proto/gen/objects.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

function fileOf(migrate: number, web: number): string {
  return `
services:
  migrate: { image: "migrate:${migrate}" }
  web: { image: "web:${web}", depends_on: { migrate: { condition: service_completed_successfully } } }`
}

function completeJobs({ cli: { backend } }: StackSwarm): void {
  const view = backend.store.view()
  for (const task of view.tasks.list()) {
    if (
      !isJob(view.services.get(task.serviceId) ?? { spec: undefined }) ||
      getState(task) !== 'running'
    )
      continue
    const object = withStatus(task, { ...emptyTaskStatus, state: 'complete' }, view.timeMs)
    backend.commit([{ kind: 'update', table: 'tasks', object }])
  }
  backend.play()
}

test.each([
  ['the first file', fileOf(1, 1)],
  ['a change of another service', fileOf(1, 3)],
  ['the second file', fileOf(2, 2)],
])('after a rollback, a deployment of %s succeeds', async (_, file) => {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  await swarm.deploy(fileOf(1, 1))
  completeJobs(swarm)
  await swarm.deploy(fileOf(2, 2))
  completeJobs(swarm)
  await swarm.cli.run('stack', 'rollback', 'shop')
  await swarm.deploy(file)
  completeJobs(swarm)

  const flags = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]
  const result = await swarm.cli.run('stack', 'deploy', ...flags, 'shop')

  expect(result.out).toContain('shop_migrate: converged')
  expect(result.code).toBe(0)
})
