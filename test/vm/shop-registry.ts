/** A registry with one image for x64 and arm64, which contains Debian's PostgreSQL and nginx. */
import { spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  type BuiltImage,
  buildImage,
  imageFolder,
  pushImage,
} from '../../deploy/quickstart/image.ts'
import { describePostgresImage } from '../e2e/postgres-image.ts'
import { waitFor } from '../e2e/waits.ts'
import { bootstrap, emulateArm64, getCached } from './images.ts'
import { listProgramFiles, newSettingsFile } from './nginx-image.ts'

const PACKAGES = 'postgresql-15,nginx,busybox-static'
const LOADERS = { amd64: undefined, arm64: '/lib/aarch64-linux-gnu/ld-linux-aarch64.so.1' }
const INDEX = 'application/vnd.oci.image.index.v1+json'

/** Serves `ADDRESS/shop:1` over plain HTTP, until the returned function is called. */
export async function serveShopImage(address: string, folder: string): Promise<() => void> {
  emulateArm64()
  const settings = join(folder, 'registry.yml')
  writeFileSync(
    settings,
    `version: 0.1\nstorage: { filesystem: { rootdirectory: ${folder}/registry } }\nhttp: { addr: "${address}" }\n`,
  )
  const registry = spawn('setpriv', ['--pdeathsig', 'KILL', 'docker-registry', 'serve', settings], {
    stdio: 'ignore',
  })
  const base = `http://${address}`
  await waitFor('the registry', 60_000, () => fetch(base).catch(() => undefined))
  const manifests = []
  for (const [architecture, loader] of Object.entries(LOADERS)) {
    const image = buildShopImage(architecture, loader)
    await pushImage(base, image)
    manifests.push({
      mediaType: 'application/vnd.oci.image.manifest.v1+json',
      digest: image.manifest.digest,
      size: image.manifest.bytes.length,
      platform: { os: 'linux', architecture },
    })
  }
  const body = JSON.stringify({ schemaVersion: 2, mediaType: INDEX, manifests })
  await fetch(`${base}/v2/shop/manifests/1`, {
    method: 'PUT',
    headers: { 'content-type': INDEX },
    body,
  })
  return () => void registry.kill()
}

function buildShopImage(architecture: string, loader: string | undefined): BuiltImage {
  const root = getCached(`shop-${architecture}`, PACKAGES, (into) =>
    bootstrap('bookworm', into, [
      '--variant=extract',
      `--architectures=${architecture}`,
      `--include=${PACKAGES}`,
    ]),
  )
  const description = describePostgresImage(root, (programs) => [
    ...listProgramFiles(root, [...programs, '/usr/sbin/nginx'], loader),
    imageFolder('var/lib/nginx'),
    newSettingsFile(`return 200 ${architecture}`, 'postgres'),
  ])
  return buildImage({ ...description, name: `shop:${architecture}`, architecture })
}
