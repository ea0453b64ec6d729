/** Gives the new nodes their labels, and creates the networks, secrets and configs of a stack. */
import { at, numberAt, objectAt, setAt } from '../../lib/json/json.ts'
import { retryOnConflict } from '../client.ts'
import type { NodePair } from './nodes.ts'
import type { ObjectCopy } from './objects.ts'
import { readSecrets } from './read-secrets.ts'
import type { Run } from './run.ts'
import { idOf, type Source } from './swarms.ts'

export async function copyNodeLabels({ client }: Run, pairs: readonly NodePair[]): Promise<void> {
  for (const { next, labels } of pairs.filter((pair) => pair.labels.size > 0))
    await retryOnConflict(async () => {
      const path = `/nodes/${idOf(next)}`
      const node = await client.get(path)
      const all = { ...Object.fromEntries(labels), ...objectAt(node, 'Spec', 'Labels') }
      await client.post(`${path}/update`, {
        query: { version: String(numberAt(node, 'Version', 'Index')) },
        body: setAt(at(node, 'Spec'), ['Labels'], all),
      })
    })
}

export async function copyObjects(
  run: Run,
  copies: readonly ObjectCopy[],
  source: Source,
): Promise<void> {
  const secrets = copies.filter(({ kind }) => kind === 'secret')
  const data = secrets.length === 0 ? undefined : await readSecrets(run, secrets, source)
  for (const { kind, sourceId, spec, former } of copies) {
    run.signal.throwIfAborted()
    const body = kind === 'secret' ? { ...spec, Data: data?.get(sourceId) } : spec
    const query = { version: String(numberAt(former, 'Version', 'Index')) }
    if (former === undefined) await run.client.post(`/${kind}s/create`, { body })
    else await run.client.post(`/${kind}s/${idOf(former)}/update`, { body, query })
  }
}
