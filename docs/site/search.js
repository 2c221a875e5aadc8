// Ranks the manual's search results. mdBook alone requires all words in a single field, so "laravel queue" misses a section
// about queues on the Laravel page. It also favours short sections, of which the references have hundreds.

const REFERENCES = /^(CHANGELOG|include\/|php-ext\/cfgstore\.stub|docs\/reference\/(cfgctl|cfgstored|metrics|situations)\.)/;
const REFERENCE_WEIGHT = 0.3;
// The guide answers most questions, so the pages for rare cases and exact rules rank below it.
const DETAILS = /^docs\/(troubleshooting|reference)\//;
const DETAIL_WEIGHT = 0.6;
const INTRODUCTION_WEIGHT = 1.5;
// Each further section of a page counts this much less, so that one page does not fill the list.
const REPETITION_WEIGHT = 0.5;

const loadIndex = elasticlunr.Index.load.bind(elasticlunr.Index);
const searchFields = elasticlunr.Index.prototype.search;

const pageOf = (ref) => window.search.doc_urls[ref]?.split("#")[0];

// mdBook splits words only at spaces and hyphens. This adds the parts of names such as Client::getInt() and cfgstore.timeout.
elasticlunr.Index.load = (data) => {
  const index = loadIndex(data);
  for (const [ref, section] of Object.entries(index.documentStore.docs)) {
    for (const field of ["title", "body"]) {
      const parts = Array.from(section[field].matchAll(/\b(?:::|->|\\|\.)(\w+)/g), (found) => found[1].toLowerCase());
      for (const token of index.pipeline.run(parts)) {
        if (!index.index[field].getTermFrequency(token, ref)) index.index[field].addToken(token, { ref, tf: 1 });
      }
    }
  }
  return index;
};

/** Returns the sections that have the most words of the query, each in any field. */
function sectionsWith(index, query, options) {
  const sections = new Map();
  for (const word of new Set(elasticlunr.tokenizer(query))) {
    for (const hit of searchFields.call(index, word, options)) {
      const before = sections.get(hit.ref) ?? { score: 0, words: 0 };
      sections.set(hit.ref, { ...hit, score: before.score + hit.score, words: before.words + 1 });
    }
  }
  const most = Math.max(...[...sections.values()].map((section) => section.words));
  return [...sections.values()].filter((section) => section.words === most);
}

/** A page with several matching sections is probably about the subject. In a generated reference, that means nothing. */
function weightOf(page, matchingSections) {
  if (REFERENCES.test(page)) return REFERENCE_WEIGHT;
  return (DETAILS.test(page) ? DETAIL_WEIGHT : 1) * (1 + Math.log(matchingSections) / 2);
}

elasticlunr.Index.prototype.search = function (query, options) {
  const byScore = (a, b) => b.score - a.score;
  const pages = new Map();
  for (const section of sectionsWith(this, query, options)) {
    const page = pageOf(section.ref);
    if (page !== pageOf(section.ref - 1)) section.score *= INTRODUCTION_WEIGHT;
    pages.set(page, [...(pages.get(page) ?? []), section]);
  }
  const results = [...pages].flatMap(([page, sections]) => {
    const weight = weightOf(page, sections.length);
    return sections
      .sort(byScore)
      .map((section, rank) => ({ ...section, score: section.score * weight * REPETITION_WEIGHT ** rank }));
  });
  return results.sort(byScore);
};
