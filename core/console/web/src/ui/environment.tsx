import { Icon } from "./icon";

/** A protected environment has a lock, and a colour that nothing else uses. */
export function EnvironmentBadge({ name, isProtected }: { name: string; isProtected?: boolean }) {
  return (
    <span class={`badge environment tone-${isProtected ? "protected" : "neutral"}`} title={isProtected ? "Changes need a review" : undefined}>
      {isProtected && <Icon name="lock" />}
      {name}
      {isProtected && <span class="sr-only"> (protected)</span>}
    </span>
  );
}

/** Stands for a secret, whatever its length. */
export function Masked() {
  return (
    <span class="masked" role="img" aria-label="Hidden secret">
      ••••••••
    </span>
  );
}
