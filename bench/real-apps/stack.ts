/** The stack and the images of `run.ts`. Each program has its usual settings, and a mirrored volume. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  imageFile,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { BRIEF_WATCH, type Cluster } from '../../test/e2e/cluster.ts'

export const STACK = 'apps'

const NATS = '/usr/sbin/nats-server'
const SERVICES = {
  wordpress: {
    image: 'wordpress:6',
    ports: ['8080:80'],
    environment: {
      WORDPRESS_DB_HOST: 'mariadb',
      WORDPRESS_DB_USER: 'blog',
      WORDPRESS_DB_PASSWORD: 'throwaway',
      WORDPRESS_DB_NAME: 'blog',
    },
    volumes: ['wordpress:/var/www/html'],
  },
  mariadb: {
    image: 'mariadb:10.11',
    environment: {
      MYSQL_DATABASE: 'blog',
      MYSQL_USER: 'blog',
      MYSQL_PASSWORD: 'throwaway',
      MYSQL_RANDOM_ROOT_PASSWORD: '1',
    },
    volumes: ['mariadb:/var/lib/mysql'],
  },
  rabbitmq: {
    image: 'rabbitmq:3-management',
    ports: ['15672:15672'],
    volumes: ['rabbitmq:/var/lib/rabbitmq'],
  },
  nats: {
    image: 'nats:2',
    command: ['/nats-server', '--jetstream', '--store_dir', '/data'],
    ports: ['4222:4222'],
    volumes: ['nats:/data'],
  },
  redis: {
    image: 'redis:7',
    command: ['redis-server', '--appendonly', 'yes'],
    ports: ['6379:6379'],
    volumes: ['redis:/data'],
  },
  next: { image: 'next-notes:1', ports: ['3000:3000'], volumes: ['next:/data'] },
}
/** After a power cut, the two hosts compare all blocks, so small volumes make a round shorter. */
const VOLUME = { 'x-tsswarm': { mirrors: 1, size: '384m' } }

export const VOLUMES: readonly string[] = Object.keys(SERVICES).map((name) => `${STACK}_${name}`)

/** Loads the images on both workers. The image of NATS is made from this machine's package. */
export async function loadImages(cluster: Cluster, folder: string): Promise<void> {
  const nats = join(cluster.state.place.folder, 'nats.tar')
  const files = [
    imageFile('nats-server', readFileSync(NATS), 0o755),
    ...listLibraries(NATS).map((path) => imageFile(path.slice(1), readFileSync(path), 0o755)),
  ]
  const image = { name: SERVICES.nats.image, layers: [busyboxLayer(), files], config: {} }
  writeFileSync(nats, formatDockerArchive(buildImage(image)))
  const others = Object.keys(SERVICES).filter((name) => name !== 'nats')
  for (const archive of [nats, ...others.map((name) => join(folder, `${name}.tar`))])
    await Promise.all(
      cluster.hosts.slice(1).map((host) => mustTsswarm(host, 'image', 'load', '--input', archive)),
    )
}

/** Another `version` gives each service a new task. */
export async function deploy(cluster: Cluster, version: number): Promise<void> {
  const entries = Object.entries(SERVICES)
  const services = entries.map(([name, service]) => [
    name,
    { ...service, restart: 'always', labels: { version: String(version) }, deploy: BRIEF_WATCH },
  ])
  const volumes = entries.map(([name]) => [name, VOLUME])
  const file = join(cluster.state.place.folder, 'compose.yaml')
  const compose = { services: Object.fromEntries(services), volumes: Object.fromEntries(volumes) }
  writeFileSync(file, JSON.stringify(compose))
  await mustTsswarm(cluster.host(1), 'stack', 'deploy', '-c', file, STACK)
}
