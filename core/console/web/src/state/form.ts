import { storedSignal } from "./stored";

export interface OpenForm<T> {
  values: T;
  /** Returns the properties of the control for one value. */
  field: <F extends keyof T>(name: F) => { value: T[F]; onChange: (value: T[F]) => void };
  close: () => void;
}

/** Returns a dialog's form if it is open, and the function that opens it. It survives a reload, so keep secrets out. */
export function storedForm<T extends object>(name: string): [OpenForm<T> | undefined, (values: T) => void] {
  const stored = storedSignal<T | undefined>(`form:${name}`, undefined);
  const values = stored.value;
  function set(next?: T) {
    stored.value = next;
  }
  if (!values) return [undefined, set];
  const field: OpenForm<T>["field"] = (name) => ({
    value: values[name],
    onChange: (value) => set({ ...values, ...stored.peek(), [name]: value }),
  });
  return [{ values, field, close: () => set() }, set];
}
