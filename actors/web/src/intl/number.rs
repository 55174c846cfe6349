//! Numbers. ICU4X's currency and percent formatters have no digit options and no parts, so their patterns are
//! returned to JavaScript, which puts the formatted digits into them.

use fixed_decimal::{Decimal, Sign};
use icu_decimal::options::GroupingStrategy;
use icu_decimal::provider::{Baked as Decimals, DecimalDigitsV1, DecimalSymbolsV1};
use icu_decimal::{CompactDecimalFormatter, DecimalFormatter, DecimalFormatterPreferences};
use icu_experimental::dimension::currency::CurrencyType;
use icu_experimental::dimension::provider::currency::essentials::CurrencyEssentialsV1;
use icu_experimental::dimension::provider::currency::fractions::CurrencyFractionsV1;
use icu_experimental::dimension::provider::currency::symbols::CurrencySymbolsV1;
use icu_experimental::dimension::provider::percent::DecimalPercentV1;
use icu_experimental::provider::Baked as Dimensions;
use icu_locale::Locale;
use icu_provider::prelude::*;
use serde::{Deserialize, Serialize};

use super::cache::cached;
use super::digits::{self, Digits};
use super::locale::{self, load};
use super::parts::parts;
use super::unsupported;
use crate::call::{Error, Request, json};

/// The options, with the names of `resolvedOptions()`, but `useGrouping` is always a string.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Options {
    locale: String,
    style: String,
    currency: Option<String>,
    currency_display: String,
    currency_sign: String,
    compact_display: Option<String>,
    use_grouping: String,
    digits: Digits,
}

impl Options {
    fn currency(&self) -> Result<Option<CurrencyType>, Error> {
        let parse = |code| {
            CurrencyType::try_from_str(code)
                .map_err(|_| Error::range_error("Invalid currency code"))
        };
        self.currency.as_deref().map(parse).transpose()
    }
}

/// A data provider for the locale's separators, adjusted by the options.
struct Symbols(DataPayload<DecimalSymbolsV1>);

impl Symbols {
    fn new(locale: &Locale, options: &Options) -> Result<Self, Error> {
        let system = DecimalFormatterPreferences::from(locale).numbering_system;
        let system = system
            .as_ref()
            .and_then(|system| DataMarkerAttributes::try_from_str(system.as_str()).ok());
        let load_symbols = |system| load::<DecimalSymbolsV1>(&Decimals, locale, system);
        let mut symbols = load_symbols(system.unwrap_or_default())
            .or_else(|_| load_symbols(DataMarkerAttributes::empty()))
            .map_err(unsupported)?
            .payload;
        if options.use_grouping == "always" {
            // Override the minimum here, because `GroupingStrategy::Always` still follows the locale's minimum.
            symbols.with_mut(|symbols| symbols.grouping_sizes.min_grouping = 1);
        }
        Ok(Self(symbols))
    }
}

impl DataProvider<DecimalSymbolsV1> for Symbols {
    fn load(&self, _: DataRequest<'_>) -> Result<DataResponse<DecimalSymbolsV1>, DataError> {
        Ok(DataResponse {
            metadata: DataResponseMetadata::default(),
            payload: self.0.clone(),
        })
    }
}

impl DataProvider<DecimalDigitsV1> for Symbols {
    fn load(&self, request: DataRequest<'_>) -> Result<DataResponse<DecimalDigitsV1>, DataError> {
        DataProvider::<DecimalDigitsV1>::load(&Decimals, request)
    }
}

/// In a pattern, `#` stands for the digits, `¤` for the currency and `-` for the sign.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Pattern {
    unsigned: String,
    /// Without it, the sign precedes the unsigned pattern.
    signed: Option<String>,
    minus_sign: String,
    plus_sign: String,
    /// The locale's default.
    numbering_system: String,
    currency: String,
    currency_digits: u8,
}

/// The text around the digits of a number.
pub(super) fn pattern(request: &Request<'_>) -> Result<Vec<u8>, Error> {
    let options: Options = request.options()?;
    let locale = locale::parse(&options.locale)?;
    let Symbols(symbols) = Symbols::new(&locale, &options)?;
    let symbols = &symbols.get().strings;
    let mut pattern = Pattern {
        unsigned: "#".into(),
        minus_sign: symbols.minus_sign_prefix().into(),
        plus_sign: symbols.plus_sign_prefix().into(),
        numbering_system: symbols.numsys().into(),
        ..Pattern::default()
    };
    if let Some(currency) = options.currency()? {
        add_currency(&mut pattern, &locale, &options, currency).map_err(unsupported)?;
    } else if options.style == "percent" {
        let percent = load::<DecimalPercentV1>(&Dimensions, &locale, DataMarkerAttributes::empty());
        let percent = percent.map_err(unsupported)?.payload;
        let percent = percent.get();
        pattern.unsigned = percent.unsigned_pattern.interpolate(["#"]).to_string();
        pattern.signed = Some(percent.signed_pattern.interpolate(["#", "-"]).to_string());
    }
    json(&pattern)
}

fn add_currency(
    pattern: &mut Pattern,
    locale: &Locale,
    options: &Options,
    currency: CurrencyType,
) -> Result<(), DataError> {
    let widths: &[_] = match options.currency_display.as_str() {
        "code" => &[],
        "narrowSymbol" => &[CurrencySymbolsV1::NARROW, CurrencySymbolsV1::SHORT],
        _ => &[CurrencySymbolsV1::SHORT],
    };
    let symbol = widths.iter().find_map(|width| {
        let mut buffer = Default::default();
        let attributes = CurrencySymbolsV1::make_attributes(currency, *width, &mut buffer);
        load::<CurrencySymbolsV1>(&Dimensions, locale, attributes).ok()
    });
    let code = currency.iso_code();
    let (symbol, starts_with_letter, ends_with_letter) =
        match symbol.as_ref().map(|symbol| symbol.payload.get()) {
            Some(symbol) => (
                symbol.as_str(),
                symbol.starts_with_letter(),
                symbol.ends_with_letter(),
            ),
            None => (code.as_str(), true, true),
        };
    let patterns =
        load::<CurrencyEssentialsV1>(&Dimensions, locale, DataMarkerAttributes::empty())?;
    let patterns = patterns.payload.get();
    let (unsigned, signed) = match options.currency_sign.as_str() {
        "accounting" => (
            patterns.get_positive_accounting(starts_with_letter, ends_with_letter),
            patterns.get_negative_accounting(starts_with_letter, ends_with_letter),
        ),
        _ => (
            patterns.get_positive(starts_with_letter, ends_with_letter),
            patterns.get_negative(starts_with_letter, ends_with_letter),
        ),
    };
    let fractions = DataProvider::<CurrencyFractionsV1>::load(&Dimensions, DataRequest::default())?;
    pattern.unsigned = unsigned.interpolate(["#", "¤"]).to_string();
    pattern.signed = signed.map(|signed| signed.interpolate(["#", "¤"]).to_string());
    pattern.currency = symbol.to_owned();
    pattern.currency_digits = fractions.payload.get().resolve(currency).digits;
    Ok(())
}

struct Formatter {
    options: Options,
    plain: DecimalFormatter,
    compact: Option<CompactDecimalFormatter>,
}

impl Formatter {
    fn new(options: Options) -> Result<Self, Error> {
        let locale = locale::parse(&options.locale)?;
        let grouping = match options.use_grouping.as_str() {
            "false" => GroupingStrategy::Never,
            "min2" => GroupingStrategy::Min2,
            _ => GroupingStrategy::Auto,
        };
        let symbols = Symbols::new(&locale, &options)?;
        let plain = DecimalFormatter::try_new_unstable(&symbols, (&locale).into(), grouping.into());
        let compact = options
            .compact_display
            .as_deref()
            .map(|display| match display {
                "long" => CompactDecimalFormatter::try_new_long((&locale).into(), grouping.into()),
                _ => CompactDecimalFormatter::try_new_short((&locale).into(), grouping.into()),
            });
        Ok(Self {
            plain: plain.map_err(unsupported)?,
            compact: compact.transpose().map_err(unsupported)?,
            options,
        })
    }

    /// Divides by a power of ten and rounds.
    fn scaled(&self, number: &Decimal, exponent: u8) -> Result<Decimal, Error> {
        let mut number = number.clone();
        number.multiply_pow10(-i16::from(exponent));
        self.options.digits.round(number)
    }
}

/// Rounds the number in `first`. Returns whether the result is zero, and its parts without a sign.
pub(super) fn format(request: &Request<'_>) -> Result<Vec<u8>, Error> {
    let formatter = cached(request, Formatter::new)?;
    let mut number = digits::parse(request.first)?;
    if formatter.options.style == "percent" {
        number.multiply_pow10(2);
    }
    let Some(compact) = &formatter.compact else {
        let rounded = formatter.scaled(&number, 0)?.with_sign(Sign::None);
        return json(&(rounded.is_zero(), parts(&formatter.plain.format(&rounded))?));
    };
    // Rounding can lead to the next unit: 999,999 is 1M, not 1000K.
    let first = compact.compact_exponent_for_magnitude(number.nonzero_magnitude_start());
    let magnitude = formatter.scaled(&number, first)?.nonzero_magnitude_start();
    let exponent = compact.compact_exponent_for_magnitude(magnitude + i16::from(first));
    let rounded = formatter.scaled(&number, exponent)?.with_sign(Sign::None);
    let formatted = compact.format_with_exponent(&rounded, exponent);
    let formatted = parts(&formatted.map_err(unsupported)?)?;
    json(&(rounded.is_zero(), formatted))
}
