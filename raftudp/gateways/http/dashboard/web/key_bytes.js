// Keys need not be text. Here a key is a string with one character for each byte, which also
// sorts as the store does.

const fromBuffer = (buffer) => Array.from(new Uint8Array(buffer), (byte) => String.fromCharCode(byte)).join("");

/** The bytes of a text, or of {"base64": ...} in an answer of the gateway. */
const bytesOf = (field) => (typeof field === "string" ? fromBuffer(new TextEncoder().encode(field)) : atob(field.base64));

/** Null if the bytes are not UTF-8. */
function textOf(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
  } catch {
    return null;
  }
}

const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");
const inAddress = (bytes) => bytes.replace(/\W/g, (byte) => `%${hex(byte)}`);
const fromAddress = (text) => text.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
const escaped = (byte) => `\\x${hex(byte)}`;

/** Control characters, and bytes that are not text, are shown as \xNN. */
const readable = (bytes) => textOf(bytes)?.replace(/[\x00-\x1f\x7f]/g, escaped) ?? bytes.replace(/[^ -~]/g, escaped);

/** The beginning of a value in an answer of the gateway. */
const preview = (value) => (typeof value === "string" ? value.slice(0, 200) : `(${plural(atob(value.base64).length, "byte")}, not text)`);
