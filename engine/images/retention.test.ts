/**
 * Tests which images a node keeps for its containers and for possible rollbacks, with one or
 * several services.
 */
import { expect, test } from 'vitest'
import { type ImageUse, listRemovable } from './retention.ts'

/**
 * Returns the usage record of an image. `services` gives the time at which each service last used
 * the image.
 */
function image(name: string, services: Readonly<Record<string, number>>): ImageUse {
  return {
    name,
    usedMs: Math.max(0, ...Object.values(services)),
    services: new Map(Object.entries(services)),
  }
}

const IMAGES = [
  image('web:4', { web: 40 }),
  image('web:1', { web: 10 }),
  image('web:3', { web: 30 }),
  image('web:2', { web: 20, db: 35 }),
  image('db:1', { db: 5 }),
  image('nobody:1', {}),
]

test.each([
  ['nothing is needed without containers', [], 'nobody:1 db:1 web:1 web:3 web:2 web:4'],
  ['a service keeps its image and the one before', ['web:4 web'], 'nobody:1 db:1 web:1 web:2'],
  ['a service rolled back keeps both', ['web:3 web'], 'nobody:1 db:1 web:1 web:2'],
  ['an old container keeps its image too', ['web:4 web', 'web:1 web'], 'nobody:1 db:1 web:2'],
  ['an image of two services is kept for either', ['db:1 db'], 'nobody:1 web:1 web:3 web:4'],
  ['containers of no service keep theirs', ['nobody:1 '], 'db:1 web:1 web:3 web:2 web:4'],
])('%s', (_, containers, spare) => {
  const users = containers.map((text) => {
    const [name = '', serviceId = ''] = text.split(' ')
    return { image: name, serviceId }
  })

  expect(listRemovable(IMAGES, users).map(({ name }) => name)).toEqual(spare.split(' '))
})
