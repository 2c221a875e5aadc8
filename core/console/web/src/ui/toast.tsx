import { signal } from "@preact/signals";
import { Icon } from "./icon";

const message = signal("");
let timer: number | undefined;

/** Confirms a success for a few seconds. An error belongs beside its cause, where it stays. */
export function toast(text: string): void {
  message.value = text;
  clearTimeout(timer);
  timer = setTimeout(() => {
    message.value = "";
  }, 5000);
}

export function Toasts() {
  return (
    <div class="toasts" role="status">
      {message.value && (
        <div class="toast">
          <Icon name="check" />
          {message.value}
        </div>
      )}
    </div>
  );
}
