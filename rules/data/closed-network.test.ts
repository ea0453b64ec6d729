/** Tests which networks keep a task from reaching the outside. */
import { expect, test } from 'vitest'
import { CLOSED_LABEL } from '../../lib/docker/labels.ts'
import { network } from '../../test/build.ts'
import { areAllInternal } from './closed-network.ts'

const annotations = { name: 'net', labels: new Map([[CLOSED_LABEL, '']]) }
const NETWORKS = {
  closed: network({ id: 'a', spec: { internal: true, annotations } }),
  internal: network({ id: 'b', spec: { internal: true } }),
  ingress: network({ id: 'c', spec: { ingress: true } }),
  labelled: network({ id: 'd', spec: { annotations } }),
  unknown: undefined,
}

test.each<[(keyof typeof NETWORKS)[], boolean]>([
  [['internal'], true],
  [['internal', 'ingress'], false],
  [['closed', 'internal', 'ingress'], true],
  [['closed', 'labelled'], false],
  [['labelled', 'ingress'], false],
  [['closed', 'unknown'], false],
])('a task on the networks %j has no way out: %s', (keys, isConfined) => {
  expect(areAllInternal(keys.map((key) => NETWORKS[key]))).toBe(isConfined)
})
