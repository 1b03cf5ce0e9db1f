package loadgen

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
)

// Keys is the distribution of record keys.
type Keys struct {
	Kind  string  // none (default), uniform, zipf, hot
	Count int     // distinct keys; default 100,000
	Skew  float64 // zipf exponent, above 1; default 1.1
	Hot   int     // keys in the hot set; default 1 % of Count
	Share float64 // share of the records that use a hot key; default 0.9
}

// ParseKeys parses none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]].
func ParseKeys(text string) (Keys, error) {
	bad := usage("keys %q: want none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]", text)
	f := strings.Split(text, ":")
	most := map[string]int{"none": 1, "uniform": 2, "zipf": 3, "hot": 4}[f[0]]
	if most == 0 || len(f) > most {
		return Keys{}, bad
	}
	k := Keys{Kind: f[0]}
	var num [4]float64
	for i, s := range f[1:] {
		v, err := strconv.ParseFloat(s, 64)
		inRange := v >= 0 && v <= keyCountMax // false for NaN
		if err != nil || !inRange {
			return Keys{}, bad
		}
		num[i+1] = v
	}
	k.Count = int(num[1])
	switch k.Kind {
	case "zipf":
		k.Skew = num[2]
	case "hot":
		k.Hot, k.Share = int(num[2]), num[3]
	}
	return k, nil
}

// String returns the key distribution as it is written on the command line.
func (k *Keys) String() string {
	switch k.Kind {
	case "uniform":
		return fmt.Sprintf("uniform:%d", k.Count)
	case "zipf":
		return fmt.Sprintf("zipf:%d:%g", k.Count, k.Skew)
	case "hot":
		return fmt.Sprintf("hot:%d:%d:%g", k.Count, k.Hot, k.Share)
	}
	return "none"
}

func keyDraw(k *Keys, rng *rand.Rand) func() int {
	switch k.Kind {
	case "zipf":
		z := rand.NewZipf(rng, k.Skew, 1, uint64(k.Count-1))
		return func() int { return int(z.Uint64()) }
	case "hot":
		return func() int {
			if rng.Float64() < k.Share || k.Hot == k.Count {
				return rng.IntN(k.Hot)
			}
			return k.Hot + rng.IntN(k.Count-k.Hot)
		}
	}
	return func() int { return rng.IntN(k.Count) }
}

// putKey writes the key with the given id as 16 printable characters, so that keys stay readable in other tools.
func putKey(dst []byte, id int32) {
	copy(dst, "key-000000000000")
	for i := keyBytes - 1; id > 0; i-- {
		dst[i] = byte('0' + id%10)
		id /= 10
	}
}
