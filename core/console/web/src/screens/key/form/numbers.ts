// Reads a number as people type it. It stays text, so that it keeps its digits.

type Reading =
  { raw: string; note?: string; problem?: undefined } | { raw?: undefined; note?: undefined; problem: string };

const NUMBER = /^([+-]?)(\d*)(?:([.,])(\d*))?(e[+-]?\d+)?$/i;
/** Such a separator may mark decimals or thousands. */
const AMBIGUOUS = /^[+-]?[1-9]\d{0,2}[.,]\d{3}$/;
const INTEGER = /^-?\d+$/;

/** Turns "2,5 s" into "2.5 s". A comma that may mark thousands stays, so that the text is refused. */
export const withDecimalPoint = (text: string): string =>
  text.replace(/^\s*-?\d+,\d+/, (number) => (AMBIGUOUS.test(number.trim()) ? number : number.replace(",", ".")));

export interface NumberField {
  /** The JSON with which the edit began. */
  stored?: string;
  /** The schema requires an integer. */
  integer?: boolean;
}

/** Returns the number as an integer if it is whole. JSON Schema takes 20.0 and 1e3 for integers, but getInt() does not. */
function asInteger(sign: string, digits: string, point: number): string | undefined {
  if (/[1-9]/.test(digits.slice(Math.max(0, point)))) return undefined;
  return /[1-9]/.test(digits) ? String(BigInt(sign + digits.slice(0, point).padEnd(point, "0"))) : "0";
}

export function readNumber(typed: string, { stored = "", integer }: NumberField = {}): Reading {
  const text = typed.trim().replace("−", "-");
  const [, sign = "", whole = "", separator, fraction = "", exponent = ""] = NUMBER.exec(text) ?? [];
  if (!whole && !fraction) {
    const grouped = /^[+-]?\d+[.,'’\s][\d.,'’\s]+$/.test(text);
    return {
      problem: grouped ? "Leave out the thousands separators, as in 12500.50." : "Enter a number, such as 5.90.",
    };
  }
  const units = (sign === "-" ? "-" : "") + (whole.replace(/^0+/, "") || "0");
  const literal = units + (fraction && `.${fraction}`) + exponent;
  if (!Number.isFinite(Number(literal))) return { problem: "This number is too large." };
  if (AMBIGUOUS.test(text) && !(separator === "." && /\.\d{3}$/.test(stored))) {
    const decimal = fraction.endsWith("0") ? Number(literal) : `${literal}0`;
    const advice = `Type ${units}${fraction} if it marks thousands, or ${decimal} if it marks decimals.`;
    return { problem: `The ${separator === "." ? "point" : "comma"} is ambiguous. ${advice}` };
  }
  const wasInteger = INTEGER.test(stored);
  const point = whole.length + Number(exponent.slice(1));
  const raw = ((integer || wasInteger) && asInteger(sign, whole + fraction, point)) || literal;
  const isInteger = INTEGER.test(raw);
  const notes = [
    raw !== text && `Will be saved as ${raw}.`,
    wasInteger && !integer && !isInteger && "This whole number becomes a decimal. Programs may expect a whole number.",
    isInteger && BigInt.asIntN(64, BigInt(raw)) !== BigInt(raw) && "This is too large for PHP to read as an integer.",
  ];
  return { raw, note: notes.filter(Boolean).join(" ") };
}
