/** Tests the search for ports that another service publishes. */
import { expect, test } from 'vitest'
import { emptyEndpointSpec } from '../../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { service, storeWith } from '../../../test/build.ts'
import { readCpuMs } from '../../../test/cpu-time.ts'
import { listTakenPorts } from './ports.ts'

const port = (publishedPort: number): PortConfig => ({
  ...emptyPortConfig,
  publishMode: 'ingress',
  targetPort: 80,
  publishedPort,
})

test('the search for taken ports does not compare each port with each service', () => {
  const services = Array.from({ length: 3_000 }, (_, at) =>
    service({ id: `s${at}`, spec: { endpoint: { ports: [port(at + 1)] } } }),
  )
  const view = storeWith({ services }).view()
  const ports = Array.from({ length: 40_000 }, (_, at) => port(at + 3_000))
  const startMs = readCpuMs()

  const taken = [...listTakenPorts(view, { ...emptyEndpointSpec, ports }, 'new')]

  expect(taken.map(({ service }) => service.id)).toEqual(['s2999'])
  expect(readCpuMs() - startMs).toBeLessThan(300)
})
