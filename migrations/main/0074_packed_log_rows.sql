-- `tsample` also decodes packed rows of `tsample_log`, which are written once `sample_layout` is `packed`.
--
-- All samples of such a row have the time `last_at` and the ordinal 0. It begins, big-endian, with 128 plus the bits per value
-- (1 byte), the decimals (1), a bit for each module of the bucket (8), and the base plus 2^53 (8). The values follow in the
-- order of their modules, as in `tsample_block.numbers`.
--
-- A UNION would be materialised for all modules when it is joined. Instead, `tsample_source` selects one of three outer
-- joins: rows, blocks or the log. JSON_TABLE counts the samples of each row, or locates the module's value in a packed one.
DROP VIEW IF EXISTS tsample;
CREATE SQL SECURITY INVOKER VIEW tsample AS
SELECT m.id_agent_module,
  CAST(CASE s.source
    WHEN 2 THEN b.day + b.time_base + CAST(x.i-1 AS SIGNED)*b.time_step + IF(b.time_bits=0, 0, b.time_unit*CAST(
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.times, ((x.i-1)*b.time_bits >> 3)+1, 4))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.time_bits & 7)) & ((1 << b.time_bits)-1) AS SIGNED))
    WHEN 3 THEN l.last_at - IF(ASCII(l.samples)>=128, 0, CAST(CONV(HEX(SUBSTRING(l.samples, x.i*13-11, 2)), 16, 10) AS SIGNED))
    ELSE r.utimestamp END AS SIGNED) AS utimestamp,
  CAST(CASE s.source
    WHEN 2 THEN IF(b.ordinal_bits=0, 0,
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.ordinals, ((x.i-1)*b.ordinal_bits >> 3)+1, 3))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.ordinal_bits & 7)) & ((1 << b.ordinal_bits)-1))
    WHEN 3 THEN IF(ASCII(l.samples)>=128, 0, CAST(CONV(HEX(SUBSTRING(l.samples, x.i*13-9, 2)), 16, 10) AS UNSIGNED))
    ELSE r.n END AS UNSIGNED) AS n,
  CASE
    WHEN b.number_bits<64 THEN (b.number_base + IF(b.number_bits=0, 0, CAST(
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, ((x.i-1)*b.number_bits >> 3)+1, 8))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.number_bits & 7)) & ((1 << b.number_bits)-1) AS SIGNED))) / POW(10, b.decimals)
    WHEN s.source=1 THEN r.data
    WHEN ASCII(l.samples) BETWEEN 128 AND 191 THEN (CAST(CONV(HEX(SUBSTRING(l.samples, 11, 8)), 16, 10) AS SIGNED) - 9007199254740992
      + IF(ASCII(l.samples)=128, 0, CAST(
      (CAST(CONV(HEX(REVERSE(SUBSTRING(l.samples, (x.first_bit >> 3)+19, 8))), 16, 10) AS UNSIGNED)
      >> (x.first_bit & 7)) & ((1 << (ASCII(l.samples) & 63))-1) AS SIGNED))) / POW(10, ASCII(SUBSTRING(l.samples, 2, 1)))
    -- IEEE 754: the sign, times the significand, times the power of two.
    ELSE IF(CAST(CONV(HEX(IF(ASCII(l.samples)<128, SUBSTRING(l.samples, x.i*13-7, 8),
        REVERSE(COALESCE(SUBSTRING(l.samples, (x.first_bit >> 3)+19, 8), SUBSTRING(b.numbers, x.i*8-7, 8))))), 16, 10) AS UNSIGNED) >> 63, -1e0, 1e0)
      * ((CAST(CONV(HEX(IF(ASCII(l.samples)<128, SUBSTRING(l.samples, x.i*13-7, 8),
        REVERSE(COALESCE(SUBSTRING(l.samples, (x.first_bit >> 3)+19, 8), SUBSTRING(b.numbers, x.i*8-7, 8))))), 16, 10) AS UNSIGNED) & 4503599627370495)
        + IF((CAST(CONV(HEX(IF(ASCII(l.samples)<128, SUBSTRING(l.samples, x.i*13-7, 8),
        REVERSE(COALESCE(SUBSTRING(l.samples, (x.first_bit >> 3)+19, 8), SUBSTRING(b.numbers, x.i*8-7, 8))))), 16, 10) AS UNSIGNED) >> 52) & 2047, 4503599627370496, 0))
      * POW(2, GREATEST((CAST(CONV(HEX(IF(ASCII(l.samples)<128, SUBSTRING(l.samples, x.i*13-7, 8),
        REVERSE(COALESCE(SUBSTRING(l.samples, (x.first_bit >> 3)+19, 8), SUBSTRING(b.numbers, x.i*8-7, 8))))), 16, 10) AS UNSIGNED) >> 52) & 2047, 1) - 1075e0)
    END AS data,
  COALESCE(b.day, COALESCE(l.last_at, r.utimestamp) DIV 86400*86400) AS day_start,
  COALESCE(b.day, COALESCE(l.last_at, r.utimestamp) DIV 86400*86400) + 86400 AS day_end
FROM tagent_module m
JOIN tsample_source s
LEFT JOIN tsample_row r ON r.id_agent_module=IF(s.source=1, m.id_agent_module, NULL)
LEFT JOIN tsample_block b FORCE INDEX (module) ON b.id_agent_module=IF(s.source=2, m.id_agent_module, NULL)
LEFT JOIN tsample_log l FORCE INDEX (PRIMARY) ON l.bucket=IF(s.source=3, m.id_agent_module >> 6, NULL)
JOIN JSON_TABLE(IF(ASCII(l.samples)>=128,
    CONCAT('[', (ASCII(l.samples)-128) * BIT_COUNT(
      CAST(CONV(HEX(SUBSTRING(l.samples, 3, 8)), 16, 10) AS UNSIGNED) & ((1 << (m.id_agent_module & 63))-1)), ']'),
    CONCAT('[0', REPEAT(',0', COALESCE(b.sample_count, LENGTH(l.samples) DIV 13, r.n*0+1)-1), ']')), '$[*]'
  COLUMNS (i FOR ORDINALITY, first_bit INT PATH '$')) x
WHERE s.source<>3 OR IF(ASCII(l.samples)>=128,
  (CAST(CONV(HEX(SUBSTRING(l.samples, 3, 8)), 16, 10) AS UNSIGNED) >> (m.id_agent_module & 63)) & 1,
  ASCII(SUBSTRING(l.samples, x.i*13-12, 1))=(m.id_agent_module & 63));
