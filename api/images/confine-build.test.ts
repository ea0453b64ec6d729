/** Tests whose images count towards the limits of a confined build. */
import { expect, test } from 'vitest'
import { ADMIN } from '../../manager/model/access/access.ts'
import { newBuildRequest } from '../../test/builder.ts'
import { confineBuild } from './confine-build.ts'

test.each([
  [[], ['shop-1']],
  [['shop-*'], ['shop-1', 'shop-2']],
])('the builds of a caller with the stacks %j count those of %j', (stacks, counted) => {
  const { confinement } = confineBuild(newBuildRequest({}), { ...ADMIN, stacks }, 'shop-1')

  expect(['shop-1', 'shop-2', 'blog'].filter((each) => confinement?.hasStack(each))).toEqual(
    counted,
  )
})
