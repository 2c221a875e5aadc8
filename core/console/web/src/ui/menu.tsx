import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button } from "./form";
import { Icon } from "./icon";

export interface MenuItem {
  label: string;
  run: () => void;
}

/** Holds the actions that few visits need. Without any, it shows nothing. */
export function Menu({ items }: { items: (MenuItem | false | undefined)[] }) {
  const [isOpen, setOpen] = useState(false);
  const opener = useRef<HTMLButtonElement>(null);
  function close() {
    // A dialog returns the focus to where it was, and the chosen item is gone by then.
    opener.current?.focus();
    setOpen(false);
  }
  useLayoutEffect(() => {
    if (!isOpen) return;
    const stop = new AbortController();
    const leave = ({ target }: Event) => setOpen(!!opener.current?.parentElement?.contains(target as Node));
    for (const type of ["pointerdown", "keyup"]) addEventListener(type, leave, { signal: stop.signal });
    addEventListener("keydown", ({ key }) => key === "Escape" && close(), { signal: stop.signal });
    return () => stop.abort();
  }, [isOpen]);
  const offered = items.filter((item) => !!item);
  if (!offered.length) return null;
  const isOnTheRight = isOpen && (opener.current?.getBoundingClientRect().right ?? 0) > 0.6 * innerWidth;
  return (
    <div class="menu">
      <button ref={opener} type="button" class="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        More
        <Icon name="down" />
      </button>
      {isOpen && (
        <div class="menu-items" data-side={isOnTheRight ? "right" : "left"}>
          {offered.map(({ label, run }) => (
            <Button
              key={label}
              onClick={() => {
                close();
                run();
              }}
            >
              {label}
            </Button>
          ))}
        </div>
      )}
    </div>
  );
}
