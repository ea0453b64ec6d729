/** Keeps `--with-registry-auth` from lending a login that another token has chosen. */
import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import type { Project } from '../../lib/compose/project.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { textAt } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { findRegistryAuth } from '../service/registry-auth.ts'

/** A service keeps the login, so the token could then run any image of that registry. */
export function checkOwnRegistries(project: Project, env: World['env']): void {
  mapOrRefuse(project.foreignRegistries ?? [], ([key, input]) => {
    const image = textAt(project.model, 'services', key, 'image')
    if (findRegistryAuth(image, env) === '') return
    throw project.refuse(
      ['services', key, 'image'],
      `${input} would get your login for ${parseReference(image).registry}: set that variable in your environment, store it yourself, or leave out --with-registry-auth`,
    )
  })
}
