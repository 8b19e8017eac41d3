/** Under `LANG=C`, WebKit reports the language "C". `Intl` rejects that, so uPlot would throw while it loads. */
try {
  Intl.getCanonicalLocales(navigator.language);
} catch {
  Object.defineProperty(navigator, 'language', { value: 'en-US' });
}
