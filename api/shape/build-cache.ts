/**
 * Converts the build cache to the JSON format of Docker's API. Each cache entry is the intermediate
 * image that one build step produced (docs/builds.md).
 */
import type { CachedStep } from '../../engine/builds/build-cache.ts'
import { formatTime } from './objects.ts'
import type { JsonObject } from './shape.ts'

export function sizeOfCache(steps: readonly CachedStep[]): number {
  return steps.reduce((sum, { sizeBytes, isShared }) => sum + (isShared ? 0 : sizeBytes), 0)
}

export function cacheToJson({ image, sizeBytes, isShared }: CachedStep): JsonObject {
  return {
    ID: image.id,
    Parent: image.parentId,
    Type: 'regular',
    Description: '',
    InUse: image.users.length > 0,
    Shared: isShared,
    Size: sizeBytes,
    CreatedAt: formatTime(image.createdMs),
    LastUsedAt: null,
    UsageCount: 0,
  }
}
