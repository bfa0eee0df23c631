-- The samples in blocks, decoded as in the main database's view `tsample`. JSON_TABLE only counts them.
SELECT b.id_agent_module,
  CAST(b.day + b.time_base + CAST(x.i-1 AS SIGNED)*b.time_step + IF(b.time_bits=0, 0, b.time_unit*CAST(
    (CAST(CONV(HEX(REVERSE(SUBSTRING(b.times, ((x.i-1)*b.time_bits >> 3)+1, 4))), 16, 10) AS UNSIGNED)
    >> ((x.i-1)*b.time_bits & 7)) & ((1 << b.time_bits)-1) AS SIGNED)) AS SIGNED) AS utimestamp,
  CAST(IF(b.ordinal_bits=0, 0,
    (CAST(CONV(HEX(REVERSE(SUBSTRING(b.ordinals, ((x.i-1)*b.ordinal_bits >> 3)+1, 3))), 16, 10) AS UNSIGNED)
    >> ((x.i-1)*b.ordinal_bits & 7)) & ((1 << b.ordinal_bits)-1)) AS UNSIGNED) AS n,
  CASE
    WHEN b.number_bits<64 THEN (b.number_base + IF(b.number_bits=0, 0, CAST(
      (CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, ((x.i-1)*b.number_bits >> 3)+1, 8))), 16, 10) AS UNSIGNED)
      >> ((x.i-1)*b.number_bits & 7)) & ((1 << b.number_bits)-1) AS SIGNED))) / POW(10, b.decimals)
    -- IEEE 754: the sign, times the significand, times the power of two.
    ELSE IF(CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8))), 16, 10) AS UNSIGNED) >> 63, -1e0, 1e0)
      * ((CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8))), 16, 10) AS UNSIGNED) & 4503599627370495)
        + IF((CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8))), 16, 10) AS UNSIGNED) >> 52) & 2047, 4503599627370496, 0))
      * POW(2, GREATEST((CAST(CONV(HEX(REVERSE(SUBSTRING(b.numbers, x.i*8-7, 8))), 16, 10) AS UNSIGNED) >> 52) & 2047, 1) - 1075e0)
    END AS data,
  b.day AS day_start,
  b.day + 86400 AS day_end
FROM tsample_block b
JOIN JSON_TABLE(CONCAT('[0', REPEAT(',0', b.sample_count-1), ']'), '$[*]' COLUMNS (i FOR ORDINALITY)) x
